package console

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Ways to log in, in User.Logins.
const (
	LoginToken    = "token"
	LoginPassword = "password"
	LoginCode     = "one-time code" // in addition to the password
)

// SetPasswordRequest sets a user's password: POST /api/v1/users/{name}/password. It ends the sessions opened with the
// old one.
type SetPasswordRequest struct {
	Password string `json:"password"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ChangePasswordRequest changes the caller's password: POST /api/v1/session/password. The response is a new session.
type ChangePasswordRequest struct {
	Password string `json:"password"` // the old password
	Code     string `json:"code,omitempty"`
	New      string `json:"new"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SetCodesRequest enables or disables one-time codes for a user: POST /api/v1/users/{name}/codes.
type SetCodesRequest struct {
	Off      bool   `json:"off,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Codes holds the secret for a user's authenticator app. It is returned only once.
type Codes struct {
	Name string `json:"name"`
	URI  string `json:"uri,omitempty"` // otpauth://…; empty if codes are disabled
}

// UserSession is an active session: GET /api/v1/sessions.
type UserSession struct {
	ID    string    `json:"id"`
	User  string    `json:"user"`
	Way   string    `json:"way"`  // "password", "token", "directory" or "provider"
	From  string    `json:"from"` // address
	At    string    `json:"at"`   // member
	Begun time.Time `json:"begun"`
	Ends  time.Time `json:"ends"`
}

// EndSessionsRequest ends a user's sessions: POST /api/v1/users/{name}/logout.
type EndSessionsRequest struct {
	Session  string `json:"session,omitempty"` // empty: all
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SetPassword sets a user's password.
func (c *Client) SetPassword(ctx context.Context, name string, r SetPasswordRequest) (*User, error) {
	return call[User](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/password", r)
}

// SetCodes enables or disables one-time codes for a user.
func (c *Client) SetCodes(ctx context.Context, name string, r SetCodesRequest) (*Codes, error) {
	return call[Codes](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/codes", r)
}

// Sessions lists the sessions of all users.
func (c *Client) Sessions(ctx context.Context) ([]UserSession, error) {
	all, err := call[[]UserSession](ctx, c, http.MethodGet, "/sessions", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// EndSessions ends sessions of a user and returns them.
func (c *Client) EndSessions(ctx context.Context, name string, r EndSessionsRequest) ([]UserSession, error) {
	all, err := call[[]UserSession](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/logout", r)
	if err != nil {
		return nil, err
	}
	return *all, nil
}
