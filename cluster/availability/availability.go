// Package availability computes for how long guests were protected, unprotected or down, and why.
//
// It is pure. Its input is the members' observations (see Observation), and its output a timeline, totals and causes. Time
// that no member observed is reported as unknown, and counts as neither good nor bad.
package availability

import "time"

// Coverage is a guest's availability in one month. The times add up to the elapsed part of the month since the guest
// was first observed, minus the time in which it was not meant to run.
type Coverage struct {
	Guest string `json:"guest"`
	Month string `json:"month"` // like 2026-12
	// Since and Until are the month's first and last observations of the guest while it was meant to run. They are zero
	// if there was none.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Starting is true if the guest was just told to start and does not run yet. If it never does, that time counts as
	// down.
	Starting           bool  `json:"starting,omitempty"`
	ProtectedSeconds   int64 `json:"protected_seconds"`
	MirroredSeconds    int64 `json:"mirrored_seconds,omitempty"` // in mirror mode: a failover would have restarted it
	UnprotectedSeconds int64 `json:"unprotected_seconds"`        // it ran, but a failover would have failed
	DownSeconds        int64 `json:"down_seconds"`               // it should have run, and did not
	UnknownSeconds     int64 `json:"unknown_seconds"`            // no member observed it
	// UptimePercent is the share of the observed time in which it ran, or nil if it was not observed.
	UptimePercent *float64 `json:"uptime_percent,omitempty"`
	// MaintenanceSeconds is the part of UnprotectedSeconds in which one of the guest's hosts was in maintenance.
	MaintenanceSeconds int64 `json:"maintenance_seconds,omitempty"`
	// OneCopyPlannedSeconds and OneCopyUnplannedSeconds are the parts of UnprotectedSeconds in which the guest had no
	// replica: because of maintenance and the resync after it, and for any other reason.
	OneCopyPlannedSeconds   int64 `json:"one_copy_planned_seconds,omitempty"`
	OneCopyUnplannedSeconds int64 `json:"one_copy_unplanned_seconds,omitempty"`
	// DisputedSeconds is the part of UnprotectedSeconds and DownSeconds in which other members that could observe the
	// guest saw a better state.
	DisputedSeconds int64     `json:"disputed_seconds,omitempty"`
	Disputes        []Dispute `json:"disputes,omitempty"` // the longest first
	// Causes explain the unprotected and down time, longest first.
	Causes []Cause `json:"causes"`
	// MaxSeconds is the guest's objective: how long it may be unprotected or down in a month, with or without
	// maintenance. 0 means none.
	MaxSeconds int64 `json:"max_seconds,omitempty"`
	// LeftSeconds is what remains of MaxSeconds. It is negative if the objective was missed.
	LeftSeconds int64 `json:"left_seconds,omitempty"`
}

// Dispute is a state on which members disagree.
type Dispute struct {
	State   string   `json:"state"`   // Unprotected or Down; this state counts
	Members []string `json:"members"` // observed State
	Others  []string `json:"others"`  // observed a better state
	Seconds int64    `json:"seconds"`
}

// Cause is why a guest was unprotected or down.
type Cause struct {
	Code string `json:"code"`           // machine-readable; includes the codes of health.Reason
	Host string `json:"host,omitempty"` // where the cause was; empty if not on one host
	Text string `json:"text"`
	Down bool   `json:"down,omitempty"` // the guest was down
	// Excused is true if the guest has an objective and this cause does not count against it.
	Excused bool  `json:"excused,omitempty"`
	Seconds int64 `json:"seconds"`
}

// Timeline is a guest's recent history.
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
	Unknown     = "unknown" // no member observed it
)

// Span is a period in which nothing changed.
type Span struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	State   string    `json:"state"`
	Primary string    `json:"primary,omitempty"` // where it ran
	Replica string    `json:"replica,omitempty"` // where its replica was
	Text    string    `json:"text,omitempty"`    // why it was not protected
}

// Mark is an event on a timeline.
type Mark struct {
	At   time.Time `json:"at"`
	Kind string    `json:"kind"` // as in the event log: "takeover", "switchover", "guest-start" and others
	Text string    `json:"text"`
}
