package ipc

import "fmt"

// CompareBytes is the most memory that it takes to compare a fork's answers with the guest's, in the fork's process and the replica's together.
const CompareBytes = 128 << 20

// The outcomes of a Comparison.
const (
	Same       = "same"
	Different  = "different"
	Incomplete = "incomplete" // for a reason that says nothing of the guest's answers
)

// Comparison is for how long a fork that gets the guest's frames has answered like the guest.
type Comparison struct {
	Outcome string  `json:"outcome,omitempty"` // missing: it is under way
	Seconds float64 `json:"seconds"`           // of the guest's time, from the fork's epoch on
	Answers int64   `json:"answers"`
	Bytes   int64   `json:"bytes"`
	// Connections are those that were opened meanwhile.
	Connections int64 `json:"connections"`
	// Reason is what has differed first, or why the comparison is incomplete. It has nothing of what the guest has said.
	Reason string `json:"reason,omitempty"`
}

// Ended is the comparison with an outcome, unless it has one.
func (c Comparison) Ended(outcome, reason string) Comparison {
	if c.Outcome == "" {
		c.Outcome, c.Reason = outcome, reason
	}
	return c
}

// Words say how the comparison is, for people.
func (c Comparison) Words() string {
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
