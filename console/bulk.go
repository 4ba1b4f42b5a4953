package console

import (
	"context"
	"net/http"
)

// SeveralRequest applies one operation to several guests: POST /api/v1/guest-orders. Each guest is handled as by its
// own route, and one failure does not affect the others. The request succeeds even if all fail, so check the outcome of
// each guest.
type SeveralRequest struct {
	// Order is "start", "stop", "reboot", "reset", "switchover", "protect", "suspend" or "resume".
	Order string `json:"order"`
	// Guests selects guests by name. Alternatively, Tag selects them by tag.
	Guests []string `json:"guests,omitempty"`
	Tag    string   `json:"tag,omitempty"`
	// Confirm repeats all names, for an operation that Interrupts. This keeps a tag from matching a guest that the
	// operator has not seen.
	Confirm []string `json:"confirm,omitempty"`
	// Force and TimeoutSeconds are for "stop", as in StopRequest.
	Force          bool    `json:"force,omitempty"`
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"`
	// Host and Drill are for "switchover": the target host, and the name of the test.
	Host     string `json:"host,omitempty"`
	Drill    string `json:"drill,omitempty"`
	Operator string `json:"operator,omitempty"`
	Wait            // for each guest
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Interrupts reports whether the operation interrupts the guests' service.
func (r *SeveralRequest) Interrupts() bool {
	return r.Order == "stop" || r.Order == "reboot" || r.Order == "reset" || r.Order == "suspend"
}

// Several is the response to a SeveralRequest.
type Several struct {
	Guests []GuestOutcome `json:"guests"` // sorted by name
}

// GuestOutcome is the result of the operation for one guest.
type GuestOutcome struct {
	Guest string `json:"guest"`
	// Error is the error from the guest's own route; nil on success. A guest that was skipped because the operation was
	// stopped has CodeRefused.
	Error *Error `json:"error,omitempty"`
	// State, Primary and Warnings come from that route's response.
	State    string   `json:"state,omitempty"`
	Primary  string   `json:"primary,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Failure summarizes the failed guests, or returns nil if there are none. It has their code if all have the same, and
// CodeFailed otherwise.
func (s *Several) Failure() *Error {
	var sum *Error
	failed := 0
	for _, g := range s.Guests {
		switch {
		case g.Error == nil:
			continue
		case sum == nil:
			sum = &Error{Code: g.Error.Code}
		case sum.Code != g.Error.Code:
			sum.Code = CodeFailed
		}
		failed++
	}
	if sum == nil {
		return nil
	}
	return Errorf(sum.Code, "not done for %d of %d guests", failed, len(s.Guests))
}

// OrderSeveral applies one operation to several guests.
func (c *Client) OrderSeveral(ctx context.Context, r SeveralRequest) (*Several, error) {
	return call[Several](ctx, c, http.MethodPost, "/guest-orders", r)
}

// MovesTo reports whether the guest needs a switchover to run on host. It returns an error if a switchover would not
// move it there.
func (g *Guest) MovesTo(host string) (bool, error) {
	if g.Primary != host && g.Replica != "" && g.Replica != host { // without a replica, the switchover reports the error
		return false, Errorf(CodeRefused, "guest %s can only switch over to %s, which holds its replica, not to %q; `pollux guest hosts` changes its hosts", g.Name, g.Replica, host)
	}
	return g.Primary != host, nil
}
