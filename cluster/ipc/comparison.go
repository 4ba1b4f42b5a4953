package ipc

import "fmt"

// MaxCompareBytes is the memory limit for comparing a fork's responses with the guest's, in the fork's and the
// replica's process together.
const MaxCompareBytes = 128 << 20

// The outcomes of a Comparison.
const (
	Same       = "same"
	Different  = "different"
	Incomplete = "incomplete" // for a reason unrelated to the guest's responses
)

// Comparison records how long a fork that receives the guest's frames has responded like the guest.
type Comparison struct {
	Outcome string  `json:"outcome,omitempty"` // empty while in progress
	Seconds float64 `json:"seconds"`           // of guest time, since the fork's epoch
	Answers int64   `json:"answers"`
	Bytes   int64   `json:"bytes"`
	// Connections counts the connections opened during the comparison.
	Connections int64 `json:"connections"`
	// Reason describes the first difference, or why the comparison is incomplete. It contains no guest data.
	Reason string `json:"reason,omitempty"`
}

// Ended returns c with the given outcome and reason, unless it already has an outcome.
func (c Comparison) Ended(outcome, reason string) Comparison {
	if c.Outcome == "" {
		c.Outcome, c.Reason = outcome, reason
	}
	return c
}

// Description describes the comparison for display.
func (c Comparison) Description() string {
	same := fmt.Sprintf("the responses of guest and fork matched for %.3f s (responses: %d, bytes: %d, new connections: %d)", c.Seconds, c.Answers, c.Bytes, c.Connections)
	switch {
	case c.Outcome == Different:
		return same + ", then they differed at " + c.Reason
	case c.Outcome == Incomplete && c.Bytes == 0:
		return "no responses were compared: " + c.Reason
	case c.Outcome == Incomplete:
		return same + ", then the comparison ended without a difference: " + c.Reason
	}
	return same
}
