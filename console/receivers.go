package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// Receiver is a destination for alerts, with its delivery status: GET /api/v1/receivers.
type Receiver struct {
	alert.Settings
	Revision string `json:"revision,omitempty"` // of its settings
	// Last is the time of the last delivery, and By the member that made it. Both are zero if there was none.
	Last time.Time `json:"last,omitzero"`
	By   string    `json:"by,omitempty"`
	// Open is the number of alarms sent to the receiver that are still active.
	Open int `json:"open"`
	// Waiting is the number of the responding member's events not yet delivered to a collector.
	Waiting uint64 `json:"waiting,omitempty"`
	// FailingSince is when the receiver became unreachable; zero if no failure is known.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Failures lists the members whose last delivery attempt failed.
	Failures []DeliveryFailure `json:"failures,omitempty"`
	// EngineID is the ID that an SNMP manager needs to accept unconfirmed traps.
	EngineID string `json:"engine_id,omitempty"`
	// Warnings, in the response to an AddReceiverRequest, name guests that don't exist.
	Warnings []string `json:"warnings,omitempty"`
}

// DeliveryFailure describes why a member could not reach a receiver.
type DeliveryFailure struct {
	Member string    `json:"member"`
	Since  time.Time `json:"since"`
	At     time.Time `json:"at"`
	Error  string    `json:"error" see:"operator"`
}

// AddReceiverRequest creates a receiver: POST /api/v1/receivers.
type AddReceiverRequest struct {
	alert.Receiver
	// Replace changes the existing receiver of that name. All active alarms are sent to it again.
	Replace bool `json:"replace,omitempty"`
	// KeepSecrets, with Replace and Reset, keeps the secrets that are omitted. If the server changes, they must be
	// given again.
	KeepSecrets bool   `json:"keep_secrets,omitempty"`
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// RemoveReceiverRequest removes a receiver: DELETE /api/v1/receivers/{name}.
type RemoveReceiverRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// TestReceiverRequest makes the responding member send a test message: POST /api/v1/receivers/{name}/test.
type TestReceiverRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ReceiverTest is the result of sending a test message.
type ReceiverTest struct {
	Name    string `json:"name"`
	Member  string `json:"member"` // the sender
	Arrived bool   `json:"arrived"`
	Error   string `json:"error,omitempty" see:"operator"`
}

// Receivers lists the alert receivers.
func (c *Client) Receivers(ctx context.Context) ([]Receiver, error) {
	r, err := call[[]Receiver](ctx, c, http.MethodGet, "/receivers", nil)
	if err != nil {
		return nil, err
	}
	return *r, nil
}

// AddReceiver creates a receiver.
func (c *Client) AddReceiver(ctx context.Context, r AddReceiverRequest) (*Receiver, error) {
	return call[Receiver](ctx, c, http.MethodPost, "/receivers", r)
}

// RemoveReceiver removes a receiver.
func (c *Client) RemoveReceiver(ctx context.Context, name string, r RemoveReceiverRequest) (*Receiver, error) {
	return call[Receiver](ctx, c, http.MethodDelete, "/receivers/"+url.PathEscape(name), r)
}

// TestReceiver makes the connected member send a test message.
func (c *Client) TestReceiver(ctx context.Context, name string, r TestReceiverRequest) (*ReceiverTest, error) {
	return call[ReceiverTest](ctx, c, http.MethodPost, "/receivers/"+url.PathEscape(name)+"/test", r)
}
