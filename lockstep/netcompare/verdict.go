package netcompare

import "fmt"

// Kind is why a comparison has ended.
type Kind uint8

const (
	// Content means different bytes at the same position.
	Content Kind = iota + 1
	// Ending means that one side closes or resets a connection where the other does something else.
	Ending
	// OnlyGuest and OnlyCopy mean output that the other side has not matched in time.
	OnlyGuest
	OnlyCopy
	// Opened means a new connection, for which each side chooses its own sequence numbers. Only an Agreement counts
	// that as a difference.
	Opened
	// TooMuch and TooMany mean that the Limits of bytes or flows were reached. They prove nothing about the guest.
	TooMuch
	TooMany
	// MissingInput means that the copy is silent and lacks data that the guest has. That proves nothing about the guest
	// either.
	MissingInput
)

// Verdict is why a comparison has ended.
type Verdict struct {
	Kind Kind
	UDP  bool
	Port uint16 // of the service, on whichever end that is
	// Other is true if the frame is neither TCP nor UDP.
	Other bool
}

// Differs reports whether the copies have sent different output.
func (v Verdict) Differs() bool { return v.Kind < TooMuch }

var kindText = map[Kind]string{
	Content:      "the content of a response",
	Ending:       "where a connection ends",
	OnlyGuest:    "only the guest has sent something",
	OnlyCopy:     "only its replica has sent something",
	Opened:       "a new connection",
	TooMuch:      "one side is too far ahead of the other to buffer its output",
	TooMany:      "the guest has had more connections than can be tracked",
	MissingInput: "the replica has not received all of the guest's input",
}

// String describes the verdict for operators.
func (v Verdict) String() string {
	switch {
	case !v.Differs():
		return kindText[v.Kind]
	case v.Other:
		return "neither TCP nor UDP: " + kindText[v.Kind]
	case v.UDP:
		return fmt.Sprintf("UDP port %d: %s", v.Port, kindText[v.Kind])
	}
	return fmt.Sprintf("port %d: %s", v.Port, kindText[v.Kind])
}
