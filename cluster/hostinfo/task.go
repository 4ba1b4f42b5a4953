package hostinfo

import "time"

// Task is a member's report of work that it runs, or has just ended. Release 0.3.0 knows only ID, Done and Of.
type Task struct {
	ID   string `json:"id"` // the order_id, if an operation started it
	Done int64  `json:"done,omitempty"`
	Of   int64  `json:"of,omitempty"`

	Lane    string    `json:"lane,omitempty"` // a tasks.Lane; empty for an API request
	Order   string    `json:"order,omitempty"`
	What    string    `json:"what,omitempty"`
	Guest   string    `json:"guest,omitempty"`
	Name    string    `json:"name,omitempty"` // of the host or site that it concerns
	Began   time.Time `json:"began,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
	Outcome string    `json:"outcome,omitempty"`
	Detail  string    `json:"detail,omitempty"` // its step, or the reason for its outcome
	// Cancellable is true if this member can cancel the task by its ID. Committed is why it cannot, or no longer can.
	Cancellable bool   `json:"cancellable,omitempty"`
	Committed   string `json:"committed,omitempty"`
	// StopOrder is the order_id of the command that cancelled it.
	StopOrder string `json:"stop_order,omitempty"`
}
