package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// User is a user of the API: GET /api/v1/users.
type User struct {
	Name    string    `json:"name"`
	Role    auth.Role `json:"role"`
	Created time.Time `json:"created"`
	// Expires is when the newest token expires; zero: never.
	Expires time.Time `json:"expires,omitzero"`
	// FormerUntil is when the token replaced by a renewal expires; zero if there is none.
	FormerUntil time.Time `json:"former_until,omitzero"`
	// Logins are the ways in which the user can log in.
	Logins []string `json:"logins,omitempty"`
}

// AddUserRequest creates a user: POST /api/v1/users.
type AddUserRequest struct {
	Name    string    `json:"name"`
	Role    auth.Role `json:"role"`
	Expires time.Time `json:"expires,omitzero"` // when the token expires; zero: never
	// Password sets a login password. The user then has no token until one is issued.
	Password string `json:"password,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// RenewUserRequest issues a new token for a user: POST /api/v1/users/{name}/renew. The old one stays valid for a while.
type RenewUserRequest struct {
	// Expires is when the new token expires. If zero, it gets the same lifetime as the old one, or no expiry if Never
	// is set.
	Expires time.Time `json:"expires,omitzero"`
	Never   bool      `json:"never,omitempty"`
	// OverlapSeconds is how long the old token stays valid, unless it expires sooner. 0 means a week; negative revokes
	// it at once.
	OverlapSeconds float64 `json:"overlap_seconds,omitempty"`
	Operator       string  `json:"operator,omitempty"`
	DryRun         bool    `json:"dry_run,omitempty"`
}

// NewUser is a user with its token, which is returned only once. A dry run returns no token.
type NewUser struct {
	User
	Token string `json:"token,omitempty"`
}

// RemoveUserRequest removes a user and revokes the token: DELETE /api/v1/users/{name}.
type RemoveUserRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Users lists the users of the API, sorted by name.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	u, err := call[[]User](ctx, c, http.MethodGet, "/users", nil)
	if err != nil {
		return nil, err
	}
	return *u, nil
}

// AddUser creates a user. The response holds the token.
func (c *Client) AddUser(ctx context.Context, r AddUserRequest) (*NewUser, error) {
	return call[NewUser](ctx, c, http.MethodPost, "/users", r)
}

// RenewUser issues a new token for a user. The response holds the token.
func (c *Client) RenewUser(ctx context.Context, name string, r RenewUserRequest) (*NewUser, error) {
	return call[NewUser](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/renew", r)
}

// RemoveUser removes a user and revokes the token.
func (c *Client) RemoveUser(ctx context.Context, name string, r RemoveUserRequest) (*User, error) {
	return call[User](ctx, c, http.MethodDelete, "/users/"+url.PathEscape(name), r)
}

// SetRoleRequest changes a user's role: POST /api/v1/users/{name}/role. It ends the user's sessions.
type SetRoleRequest struct {
	Role     auth.Role `json:"role"`
	Operator string    `json:"operator,omitempty"`
	DryRun   bool      `json:"dry_run,omitempty"`
}

// SetRole changes a user's role.
func (c *Client) SetRole(ctx context.Context, name string, r SetRoleRequest) (*User, error) {
	return call[User](ctx, c, http.MethodPost, "/users/"+url.PathEscape(name)+"/role", r)
}
