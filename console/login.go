package console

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
