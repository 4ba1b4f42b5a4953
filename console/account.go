package console

import (
	"context"
	"net/http"
)

// Account is the caller's own account: GET /api/v1/session/account.
type Account struct {
	// User is nil if the caller is known only to the directory or single sign-on provider.
	User *User `json:"user,omitempty"`
	// Sessions are the caller's active sessions. Session is the ID of the current one; empty if the request used a
	// token.
	Sessions []UserSession `json:"sessions"`
	Session  string        `json:"session,omitempty"`
}

// OwnCodesRequest enables or disables one-time codes for the caller: POST /api/v1/session/codes. Without a password the
// response is a new secret, which takes effect only once the caller has sent a code generated from it.
type OwnCodesRequest struct {
	Password string `json:"password,omitempty"`
	Code     string `json:"code,omitempty"` // required if codes are already enabled
	Off      bool   `json:"off,omitempty"`
	Secret   string `json:"secret,omitempty"` // from an earlier response
	First    string `json:"first,omitempty"`  // a code generated from Secret
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// OwnCodes is a secret for one-time codes.
type OwnCodes struct {
	Secret string `json:"secret,omitempty"`
	URI    string `json:"uri,omitempty"` // the secret as an otpauth:// URI
}

// Account returns the caller's own account.
func (c *Client) Account(ctx context.Context) (*Account, error) {
	return call[Account](ctx, c, http.MethodGet, "/session/account", nil)
}
