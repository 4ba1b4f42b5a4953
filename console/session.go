package console

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Session is a user who has logged in: GET and POST /api/v1/session.
type Session struct {
	Name string    `json:"name"`
	Role auth.Role `json:"role"`
	// Session is its id; missing: the request has shown a token.
	Session string `json:"session,omitempty"`
	// Ends is when it ends, and IdleUntil when it does so if it is not used until then.
	Ends      time.Time `json:"ends,omitzero"`
	IdleUntil time.Time `json:"idle_until,omitzero"`
}

// LoggedIn is a new session.
type LoggedIn struct {
	Session
	// Token is what to show as a bearer token; missing where a cookie was asked for.
	Token string `json:"token,omitempty"`
}
