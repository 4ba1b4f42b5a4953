package console

import (
	"context"
	"net/http"
)

// LoginRequest begins a session: POST /api/v1/session. It has a name and a password, or a token.
type LoginRequest struct {
	Name     string `json:"name,omitempty"`
	Password string `json:"password,omitempty"`
	// Code is a one-time code, for users who have them enabled.
	Code string `json:"code,omitempty"`
	// Token is a user's API token.
	Token string `json:"token,omitempty"`
	// Cookie makes the response set a cookie instead of returning the session token.
	Cookie bool `json:"cookie,omitempty"`
	// Operator is not required, because the caller is not known yet.
	Operator string `json:"operator,omitempty"`
}

// LoginPolicy applies to all local users: GET /api/v1/login-policy.
type LoginPolicy struct {
	// RequireCodes makes users enable one-time codes before a session can do anything else.
	RequireCodes bool     `json:"require_codes"`
	Warnings     []string `json:"warnings,omitempty"`
}

// SetLoginPolicyRequest changes the policy: POST /api/v1/login-policy.
type SetLoginPolicyRequest struct {
	RequireCodes *bool  `json:"require_codes"`
	Operator     string `json:"operator,omitempty"`
	DryRun       bool   `json:"dry_run,omitempty"`
}

// LoginPolicy returns what the cluster requires of logins.
func (c *Client) LoginPolicy(ctx context.Context) (*LoginPolicy, error) {
	return call[LoginPolicy](ctx, c, http.MethodGet, "/login-policy", nil)
}

// SetLoginPolicy changes what the cluster requires of logins.
func (c *Client) SetLoginPolicy(ctx context.Context, r SetLoginPolicyRequest) (*LoginPolicy, error) {
	return call[LoginPolicy](ctx, c, http.MethodPost, "/login-policy", r)
}
