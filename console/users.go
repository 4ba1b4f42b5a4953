package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// User is one who may use the API with a token: GET /api/v1/users.
type User struct {
	Name    string    `json:"name"`
	Role    auth.Role `json:"role"`
	Created time.Time `json:"created"`
	// Expires is when the newest token ends; missing: never.
	Expires time.Time `json:"expires,omitzero"`
	// FormerUntil is until when a token that was renewed is still good; missing: there is none.
	FormerUntil time.Time `json:"former_until,omitzero"`
	// Logins are the ways in which the user can log in.
	Logins []string `json:"logins,omitempty"`
}

// AddUserRequest makes a user: POST /api/v1/users.
type AddUserRequest struct {
	Name    string    `json:"name"`
	Role    auth.Role `json:"role"`
	Expires time.Time `json:"expires,omitzero"` // when the token ends; missing: never
	// Password has the user log in with it. He has no token then, until he is given one.
	Password string `json:"password,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// RenewUserRequest gives a user a new token: POST /api/v1/users/{name}/renew. The one before stays good for a while.
type RenewUserRequest struct {
	// Expires is when the new token ends. Missing: it is good for as long as the one before was meant to be, or for ever where Never says so.
	Expires time.Time `json:"expires,omitzero"`
	Never   bool      `json:"never,omitempty"`
	// OverlapSeconds is how long the token before stays good, if it does not end sooner. 0: a week; below 0: it ends at once.
	OverlapSeconds float64 `json:"overlap_seconds,omitempty"`
	Operator       string  `json:"operator,omitempty"`
	DryRun         bool    `json:"dry_run,omitempty"`
}

// NewUser is a user with its token, which is told this once. With DryRun there is none.
type NewUser struct {
	User
	Token string `json:"token,omitempty"`
}

// RemoveUserRequest takes a user's token back: DELETE /api/v1/users/{name}.
type RemoveUserRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Users lists the users of the API, by name.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	u, err := call[[]User](ctx, c, http.MethodGet, "/users", nil)
	if err != nil {
		return nil, err
	}
	return *u, nil
}

// AddUser makes a user. The answer holds the token.
func (c *Client) AddUser(ctx context.Context, r AddUserRequest) (*NewUser, error) {
	return call[NewUser](ctx, c, http.MethodPost, "/users", r)
}

// RenewUser gives a user a new token, which the answer holds.
func (c *Client) RenewUser(ctx context.Context, name string, r RenewUserRequest) (*NewUser, error) {
	return call[NewUser](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/renew", r)
}

// RemoveUser takes a user's token back.
func (c *Client) RemoveUser(ctx context.Context, name string, r RemoveUserRequest) (*User, error) {
	return call[User](ctx, c, http.MethodDelete, "/users/"+url.PathEscape(name), r)
}
