package netcompare

import "fmt"

// Kind is why a comparison is over.
type Kind uint8

const (
	// Content is other bytes in the same place.
	Content Kind = iota + 1
	// Ending is a connection that one side closes or resets where the other does something else.
	Ending
	// OnlyGuest and OnlyCopy are something that the other side has not said in time.
	OnlyGuest
	OnlyCopy
	// Opened is a new connection, which each side numbers in its own way. Only an Agreement takes that for a difference.
	Opened
	// TooMuch and TooMany are the Limits of bytes and of flows. They say nothing of the guest.
	TooMuch
	TooMany
	// Deaf is a copy that is silent and lacks data which the guest has. That says nothing of the guest either.
	Deaf
)

// Verdict is why a comparison is over.
type Verdict struct {
	Kind Kind
	UDP  bool
	Port uint16 // of the service, on whichever machine that is
	// Other says that it is about a frame that has no port.
	Other bool
}

// Differs reports that the copies have said different things.
func (v Verdict) Differs() bool { return v.Kind < TooMuch }

var kindWords = map[Kind]string{
	Content:   "the content of a response",
	Ending:    "where a connection ends",
	OnlyGuest: "only the guest has sent something",
	OnlyCopy:  "only its replica has sent something",
	Opened:    "a new connection",
	TooMuch:   "one side is too far ahead of the other to buffer its output",
	TooMany:   "the guest has had more connections than can be tracked",
	Deaf:      "the replica has not received all of the guest's input",
}

// String is for people.
func (v Verdict) String() string {
	switch {
	case !v.Differs():
		return kindWords[v.Kind]
	case v.Other:
		return "neither TCP nor UDP: " + kindWords[v.Kind]
	case v.UDP:
		return fmt.Sprintf("UDP port %d: %s", v.Port, kindWords[v.Kind])
	}
	return fmt.Sprintf("port %d: %s", v.Port, kindWords[v.Kind])
}
