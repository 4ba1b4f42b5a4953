package api

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
)

// A browser in which a user has logged in before gets a device cookie. Its failed logins are counted separately, so
// that neither other users at the same address nor a script with an old password can lock the user out.

const (
	knownCookie  = "__Host-pollux-known"
	knownSeconds = 180 * 24 * 60 * 60
)

// knownBrowsers issues and verifies device cookies. The key lasts only until the daemon restarts; the next login then
// counts as from an unknown browser.
type knownBrowsers struct{ key [32]byte }

func newKnownBrowsers() *knownBrowsers {
	k := &knownBrowsers{}
	rand.Read(k.key[:]) // never fails
	return k
}

func (k *knownBrowsers) sign(user, id string) string {
	m := hmac.New(sha256.New, k.key[:])
	m.Write([]byte(user + "\x00" + id))
	return id + "." + hex.EncodeToString(m.Sum(nil))
}

// remember sets the device cookie for a user.
func (k *knownBrowsers) remember(h http.Header, user string) {
	c := http.Cookie{Name: knownCookie, Value: k.sign(user, rand.Text()), Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode, MaxAge: knownSeconds}
	h.Add("Set-Cookie", c.String())
}

// limitKey returns the rate limit key for a login attempt: the user's known browser, or else the address.
func (k *knownBrowsers) limitKey(r *http.Request, user, from string) string {
	c, err := r.Cookie(knownCookie)
	if err != nil {
		return from
	}
	id, _, _ := strings.Cut(c.Value, ".")
	if !hmac.Equal([]byte(c.Value), []byte(k.sign(user, id))) {
		return from
	}
	return "browser " + id
}
