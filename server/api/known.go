package api

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
)

// A browser in which somebody has logged in before is known for that. Its wrong passwords are counted by themselves, so that nobody behind the same
// address, and no program there with an old password, keeps its user out.

const (
	knownCookie  = "__Host-pollux-known"
	knownSeconds = 180 * 24 * 60 * 60
)

// known makes and checks what such a browser shows. The key ends with the daemon: after that the next login counts like that of another browser.
type known struct{ key [32]byte }

func newKnown() *known {
	k := &known{}
	rand.Read(k.key[:]) // never fails
	return k
}

func (k *known) sign(user, id string) string {
	m := hmac.New(sha256.New, k.key[:])
	m.Write([]byte(user + "\x00" + id))
	return id + "." + hex.EncodeToString(m.Sum(nil))
}

// remember has a browser be known for a user.
func (k *known) remember(h http.Header, user string) {
	c := http.Cookie{Name: knownCookie, Value: k.sign(user, rand.Text()), Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode, MaxAge: knownSeconds}
	h.Add("Set-Cookie", c.String())
}

// place is where an attempt to log in as a user comes from: his own browser, or whoever is behind an address.
func (k *known) place(r *http.Request, user, from string) string {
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
