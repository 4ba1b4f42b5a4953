package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// Receiver is somebody who is told of alarms, with what has become of that: GET /api/v1/receivers.
type Receiver struct {
	alert.Settings
	Revision string `json:"revision,omitempty"` // of its settings
	// Last is when a message was delivered the last time, and By the member that did it; missing: there was none.
	Last time.Time `json:"last,omitzero"`
	By   string    `json:"by,omitempty"`
	// Open is how many alarms the receiver was told of that are not over.
	Open int `json:"open"`
	// Waiting is how many events of the asked member have not arrived at a collector.
	Waiting uint64 `json:"waiting,omitempty"`
	// FailingSince is since when the receiver can't be reached; missing: it can, as far as anybody knows.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Failures are those of the members that could not reach it the last time they tried.
	Failures []DeliveryFailure `json:"failures,omitempty"`
	// EngineID is what an SNMP manager has to know to take traps that nobody confirms.
	EngineID string `json:"engine_id,omitempty"`
	// Warnings, in the answer to AddReceiverRequest, name guests that there are not.
	Warnings []string `json:"warnings,omitempty"`
}

// DeliveryFailure says why a member could not reach a receiver.
type DeliveryFailure struct {
	Member string    `json:"member"`
	Since  time.Time `json:"since"`
	At     time.Time `json:"at"`
	Error  string    `json:"error" see:"operator"`
}

// AddReceiverRequest makes a receiver: POST /api/v1/receivers.
type AddReceiverRequest struct {
	alert.Receiver
	// Replace changes the one that has its name. It is told anew of all alarms that there are.
	Replace bool `json:"replace,omitempty"`
	// KeepSecrets, with Replace and Reset, takes over those secrets that are not given. Where they would go to another server, they have to be.
	KeepSecrets bool   `json:"keep_secrets,omitempty"`
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// RemoveReceiverRequest ends a receiver: DELETE /api/v1/receivers/{name}.
type RemoveReceiverRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// TestReceiverRequest has the asked member send a test: POST /api/v1/receivers/{name}/test.
type TestReceiverRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ReceiverTest says whether a test has arrived, and what went wrong.
type ReceiverTest struct {
	Name    string `json:"name"`
	Member  string `json:"member"` // that has sent it
	Arrived bool   `json:"arrived"`
	Error   string `json:"error,omitempty" see:"operator"`
}

// Receivers lists who is told of alarms.
func (c *Client) Receivers(ctx context.Context) ([]Receiver, error) {
	r, err := call[[]Receiver](ctx, c, http.MethodGet, "/receivers", nil)
	if err != nil {
		return nil, err
	}
	return *r, nil
}

// AddReceiver makes a receiver.
func (c *Client) AddReceiver(ctx context.Context, r AddReceiverRequest) (*Receiver, error) {
	return call[Receiver](ctx, c, http.MethodPost, "/receivers", r)
}

// RemoveReceiver ends a receiver.
func (c *Client) RemoveReceiver(ctx context.Context, name string, r RemoveReceiverRequest) (*Receiver, error) {
	return call[Receiver](ctx, c, http.MethodDelete, "/receivers/"+url.PathEscape(name), r)
}

// TestReceiver has the asked member send a test.
func (c *Client) TestReceiver(ctx context.Context, name string, r TestReceiverRequest) (*ReceiverTest, error) {
	return call[ReceiverTest](ctx, c, http.MethodPost, "/receivers/"+url.PathEscape(name)+"/test", r)
}
