// Package availability says for how long guests were protected, for how long a takeover would have failed, for how long they were down, and why.
//
// It is pure. What members saw of guests goes in as looks; a timeline, sums and causes come out. Time that no member saw is told as such,
// and counts for neither side.
package availability

import "time"

// Coverage is how a guest was protected in a month. The times make up what has passed of the month since a member knew of the guest first, but for the
// time in which it was not meant to run.
type Coverage struct {
	Guest string `json:"guest"`
	Month string `json:"month"` // as 2026-12
	// Since and Until are when a member first and last saw the guest in the month while it was meant to run; missing: none did.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Starting says that the guest was ordered to start a moment ago, and does not run yet. If it never does, it was down since.
	Starting           bool  `json:"starting,omitempty"`
	ProtectedSeconds   int64 `json:"protected_seconds"`
	MirroredSeconds    int64 `json:"mirrored_seconds,omitempty"` // it was in mirror mode, and a takeover would have restarted it
	UnprotectedSeconds int64 `json:"unprotected_seconds"`        // it ran, and a takeover would have failed
	DownSeconds        int64 `json:"down_seconds"`               // it should have run, and did not
	UnknownSeconds     int64 `json:"unknown_seconds"`            // no member saw it
	// MaintenanceSeconds are those of UnprotectedSeconds in which a host of the guest was in maintenance.
	MaintenanceSeconds int64 `json:"maintenance_seconds,omitempty"`
	// DisputedSeconds are those of UnprotectedSeconds and DownSeconds in which other members, which could see the guest as well, saw a better state.
	DisputedSeconds int64     `json:"disputed_seconds,omitempty"`
	Disputes        []Dispute `json:"disputes,omitempty"` // the longest first
	// Causes are of the unprotected and the down time; those that took longest come first.
	Causes []Cause `json:"causes"`
	// MaxSeconds is the guest's objective: how long it may be unprotected or down in a month, maintenance left out or not. 0: it has none.
	MaxSeconds int64 `json:"max_seconds,omitempty"`
	// LeftSeconds is what is left of that; below 0: by how much it was missed.
	LeftSeconds int64 `json:"left_seconds,omitempty"`
}

// Dispute is what some members saw, and others did not.
type Dispute struct {
	State   string   `json:"state"`   // Unprotected or Down, which is what counts
	Members []string `json:"members"` // who saw that
	Others  []string `json:"others"`  // who saw a better one
	Seconds int64    `json:"seconds"`
}

// Cause is why a guest was unprotected or down.
type Cause struct {
	Code string `json:"code"`           // for programs; those of health.Reason among others
	Host string `json:"host,omitempty"` // where the cause was; empty: not on one host
	Text string `json:"text"`
	Down bool   `json:"down,omitempty"` // the guest was down
	// Excused says that the guest has an objective, and time lost to this cause does not count against it.
	Excused bool  `json:"excused,omitempty"`
	Seconds int64 `json:"seconds"`
}

// Timeline is what became of a guest in the last hours.
type Timeline struct {
	Spans []Span `json:"spans"` // without gaps, oldest first
	Marks []Mark `json:"marks"` // oldest first
}

// The states of a span.
const (
	Protected   = "protected"
	Mirrored    = "mirrored"
	Unprotected = "unprotected"
	Down        = "down"
	Stopped     = "stopped" // it was not meant to run
	Unknown     = "unknown" // no member saw it
)

// Span is a time in which nothing changed.
type Span struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	State   string    `json:"state"`
	Primary string    `json:"primary,omitempty"` // where it ran
	Replica string    `json:"replica,omitempty"` // who held its replica
	Text    string    `json:"text,omitempty"`    // why it was not protected
}

// Mark is something that happened at one moment.
type Mark struct {
	At   time.Time `json:"at"`
	Kind string    `json:"kind"` // as in the event log: "takeover", "switchover", "guest-start" and others
	Text string    `json:"text"`
}
