package site

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Status is a site as shown to users.
type Status struct {
	Settings
	Revision  string    `json:"revision,omitempty"` // of its settings
	Revoked   bool      `json:"revoked,omitempty"`
	TakenOver time.Time `json:"taken_over,omitzero"` // when its guests failed over to this cluster
	Copies    []Copy    `json:"copies"`
	// Empty is true if there has been no copy of any guest for longer than the maximum age.
	Empty bool `json:"empty,omitempty"`
	// Takeover is the progress of the last site failover or move to the receiver, until its daemon exits.
	Takeover []Taken `json:"takeover,omitempty"`
	// ReturnOf names the site whose guests this link sends back. It is Paused until a move or `site move --prepare`.
	ReturnOf string `json:"return_of,omitempty"`
	Paused   bool   `json:"paused,omitempty"`
	// Move is the last planned move from this cluster.
	Move *Move `json:"move,omitempty"`
	// Test is the last site test, NextTest when the next one is due, and TestProblem is Site.TestProblem.
	Test        *Test     `json:"test,omitempty"`
	NextTest    time.Time `json:"next_test,omitzero"`
	TestProblem string    `json:"test_problem,omitempty"`
}

// Copy is the newest complete copy of a guest.
type Copy struct {
	Guest   string    `json:"guest"`
	Time    time.Time `json:"time,omitzero"` // its point in time; zero if there is no copy
	Overdue bool      `json:"overdue,omitempty"`
	// Sending is true if a newer copy is in transit, of which Bytes of OfBytes have arrived.
	Sending bool   `json:"sending,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	OfBytes int64  `json:"of_bytes,omitempty"`
	Error   string `json:"error,omitempty"` // of the last attempt
	// TakenOver is true if the other site has refused it, because it runs the guests.
	TakenOver bool `json:"taken_over,omitempty"`
	// Unchecked is true if the guest booted although the other site could not be asked whether it has taken over.
	Unchecked bool `json:"unchecked,omitempty"`
	Deleted   bool `json:"deleted,omitempty"` // the sender has deleted the guest
	// Moved is true if it is TakenOver after a planned move, and stopped here.
	Moved bool `json:"moved,omitempty"`
	// Current is true if the guest has not run since the copy.
	Current bool `json:"current,omitempty"`
	// Standby is nil if the guest has no standby disks.
	Standby *Standby `json:"standby,omitempty"`
}

// Taken is the state of a guest in a site failover.
type Taken struct {
	Guest string    `json:"guest"`
	Time  time.Time `json:"time,omitzero"` // what it has written since then is lost
	// Done is true if it was restored and, unless Stopped, its start was requested. Error is why it is left out, or has
	// failed.
	Done     bool     `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Stopped is true if it is not started, because an operator had stopped it.
	Stopped bool `json:"stopped,omitempty"`
	// Older is true if a newer copy is damaged. A warning names it.
	Older bool `json:"older,omitempty"`
	// Standby is true if it starts from standby disks, and not from a retained copy.
	Standby bool `json:"standby,omitempty"`
	// Deleted is true if it is left out because the sender has deleted it, which is not a failure.
	Deleted bool `json:"deleted,omitempty"`
}

// Guest is what a member knows of one guest's copies.
type Guest struct {
	Record
	// Moved is Copy.Moved. StandbyOnly is true if the guest has no backup plan, and so no retained copies.
	Moved, StandbyOnly bool
}

// Status combines a site with what is known of its guests.
func (s *Site) Status(guests map[string]Guest, report Report, now time.Time) Status {
	st := Status{Settings: s.Settings, Revoked: s.Secret == "", TakenOver: s.TakenOver, Copies: []Copy{}, ReturnOf: s.ReturnOf, Paused: s.Paused}
	expected := !st.Revoked && s.TakenOver.IsZero() && !s.Paused
	late := func(t time.Time) bool {
		return expected && s.Retains() && now.Sub(t) > time.Duration(s.MaxAgeSeconds)*time.Second
	}
	for _, guest := range slices.Sorted(maps.Keys(guests)) {
		r := guests[guest]
		c := Copy{Guest: guest, Time: r.Time, Sending: r.Sending != nil, Bytes: r.Bytes, OfBytes: r.OfBytes, Error: r.Error, TakenOver: r.TakenOver}
		c.Unchecked, c.Deleted, c.Moved = r.Unchecked, !r.Deleted.IsZero(), r.Moved
		confirmed, unchanged := report.Confirmed[guest]
		c.Current = unchanged && !r.Time.IsZero() && !late(confirmed)
		c.Overdue = late(cmp.Or(r.Time, s.Since)) && !c.Current && !r.Moved && (!r.StandbyOnly || !r.Time.IsZero())
		if standby, has := report.Standby[guest]; has && !r.TakenOver {
			standby.Behind = expected && !c.Deleted && standby.behind(s.Since, time.Duration(s.MaxAgeSeconds)*time.Second, now)
			c.Standby = &standby
		}
		st.Copies = append(st.Copies, c)
	}
	st.Empty = len(guests) == 0 && late(s.Since)
	return st
}

// Idle reports whether it is a return link on which no guest is waiting or being sent.
func (t Status) Idle() bool {
	switch {
	case t.ReturnOf == "" || t.Move.Active():
		return false
	case t.From != nil:
		return !t.TakenOver.IsZero() && !slices.ContainsFunc(t.Takeover, func(g Taken) bool { return !g.Done })
	}
	return !slices.ContainsFunc(t.Copies, func(c Copy) bool { return !c.Moved })
}
