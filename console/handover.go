package console

// Handover is a token that transfers the caller's session to another member: GET /api/v1/session/handover.
type Handover struct {
	Token string `json:"token"`
}

// ContinueRequest redeems a Handover for a session cookie at this member: POST /api/v1/session/continue.
type ContinueRequest struct {
	Token    string `json:"token"`
	Operator string `json:"operator,omitempty"` // the caller is not known yet
}
