package console

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Session is a user who has logged in: GET and POST /api/v1/session.
type Session struct {
	Name string    `json:"name"`
	Role auth.Role `json:"role"`
	// Session is the session ID; empty if the request used a token.
	Session string `json:"session,omitempty"`
	// Ends is when the session expires, and IdleUntil when it expires if unused.
	Ends      time.Time `json:"ends,omitzero"`
	IdleUntil time.Time `json:"idle_until,omitzero"`
	// NeedsCodes is true while the session can do nothing but enable the one-time codes that the cluster requires.
	NeedsCodes bool `json:"needs_codes,omitempty"`
}

// LoggedIn is a new session.
type LoggedIn struct {
	Session
	// Token is the bearer token; empty if a cookie was requested.
	Token string `json:"token,omitempty"`
}
