package console

import (
	"context"
	"net/http"
)

// SeveralRequest gives one order to several guests: POST /api/v1/guest-orders. Each guest gets it as by its own route, and one that fails does not
// keep the others from it. So the answer is no error even if all have failed: its guests tell.
type SeveralRequest struct {
	// Order is "start", "stop", "reboot", "reset", "switchover", "protect", "suspend" or "resume".
	Order string `json:"order"`
	// Guests are their names, or else Tag is one that they have.
	Guests []string `json:"guests,omitempty"`
	Tag    string   `json:"tag,omitempty"`
	// Confirm has the names of all of them again, for an order that Interrupts. So a tag can't reach a guest that nobody has seen.
	Confirm []string `json:"confirm,omitempty"`
	// Force and TimeoutSeconds are for "stop", as in StopRequest.
	Force          bool    `json:"force,omitempty"`
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"`
	// Host and Drill are for "switchover": the guests are to run there, and it is this test.
	Host     string `json:"host,omitempty"`
	Drill    string `json:"drill,omitempty"`
	Operator string `json:"operator,omitempty"`
	Wait            // for each guest
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Interrupts says that the guests' users lose them by the order.
func (r *SeveralRequest) Interrupts() bool {
	return r.Order == "stop" || r.Order == "reboot" || r.Order == "reset" || r.Order == "suspend"
}

// Several is the answer.
type Several struct {
	Guests []GuestOutcome `json:"guests"` // by name
}

// GuestOutcome is what has come of the order for one guest.
type GuestOutcome struct {
	Guest string `json:"guest"`
	// Error is what its own route has answered; missing: the order is carried out. A guest that was left out, because somebody has stopped the
	// order, has CodeRefused.
	Error *Error `json:"error,omitempty"`
	// State, Primary and Warnings are those of that answer.
	State    string   `json:"state,omitempty"`
	Primary  string   `json:"primary,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Failure sums up the guests for which the order was not carried out; nil: there are none. It has their code if all have the same.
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

// OrderSeveral gives one order to several guests.
func (c *Client) OrderSeveral(ctx context.Context, r SeveralRequest) (*Several, error) {
	return call[Several](ctx, c, http.MethodPost, "/guest-orders", r)
}

// MovesTo says whether a switchover is needed for the guest to run on a host, or why none would bring it there.
func (g *Guest) MovesTo(host string) (bool, error) {
	if g.Primary != host && g.Replica != "" && g.Replica != host { // without a replica the switchover says what is wrong
		return false, Errorf(CodeRefused, "guest %s can only switch over to %s, which holds its replica, not to %q; `pollux guest hosts` changes its hosts", g.Name, g.Replica, host)
	}
	return g.Primary != host, nil
}
