package console

import (
	"net/http"

	"github.com/pollux-ha/pollux/cluster/access"
	"github.com/pollux-ha/pollux/cluster/access/sessions"
)

// Caller is the user who sent a request.
type Caller struct {
	Name string
	Role access.Role
	// Session is the session's id, or empty if the user authenticated with a token.
	Session string
}

// CallerOf returns the authenticated user of a request. There is none on the Unix socket, or on routes that need no login.
func CallerOf(r *http.Request) (Caller, bool) {
	u, is := r.Context().Value(access.CallerKey{}).(access.User)
	c := Caller{Name: u.Name, Role: u.Role}
	signer, _ := access.Shown(r.Context())
	if s, has := signer.(*sessions.Session); has {
		c.Session = s.ID
	}
	return c, is
}

// SetSessionCookie stores a session token in the browser, such as the one that POST /api/v1/session/password returns.
func SetSessionCookie(h http.Header, token string) {
	h.Add("Set-Cookie", (&http.Cookie{Name: sessions.CookieName, Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}).String())
}
