package site

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
)

// Next returns the backup to send, or nil. last is the last good backup of the guest's plan. A backup in transit comes
// first: over a slow link nothing would ever complete if each new series replaced it.
func (r *Record) Next(last *backupplan.Backup) *backupplan.Backup {
	if r.Sending != nil || last == nil || last.At.Equal(r.Done) {
		return r.Sending
	}
	return last
}

// Sender returns the host that sends a backup: the one that made it, or else another of the guest's hosts, which may
// share the directory.
func Sender(b *backupplan.Backup, hosts []string, alive func(string) bool) string {
	for _, h := range append([]string{b.Host}, hosts...) {
		if alive(h) {
			return h
		}
	}
	return ""
}

// Arrival is a copy that the receiver stores.
type Arrival struct {
	Folder string // of its series
	Number int
	// At is the arrival time by the receiver's clock. Time is the copy's point in time according to the sender, but
	// never after At.
	Time, At time.Time
	Damage   string // why it can't be restored
	Locked   bool   // the Damage is only a missing encryption key
}

// Problem describes why a copy with Damage can't be restored.
func (a Arrival) Problem() string {
	if a.Locked {
		return a.Label() + " is locked (" + a.Damage + ")"
	}
	return a.Label() + " is damaged (" + a.Damage + ")"
}

// Expired returns the series to delete. all is sorted by point in time. A series expires once a later good copy, and
// all of its own, have been stored for keep. Neither the number of copies nor the sender's timestamps shorten that, so
// a sender can't displace good copies with bad ones.
func Expired(all []Arrival, keep time.Duration, now time.Time) (series []string) {
	old := func(a Arrival) bool { return now.Sub(a.At) >= keep }
	needed, replaced := map[string]bool{}, false
	for _, a := range slices.Backward(all) {
		needed[a.Folder] = needed[a.Folder] || !replaced || !old(a) || a.Locked
		replaced = replaced || old(a) && a.Damage == ""
	}
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		if !needed[name] {
			series = append(series, name)
		}
	}
	return series
}

// StartOrder sorts guests so that each comes after those that it starts after. A cycle, which only false data from a
// sender can cause, is broken arbitrarily.
func StartOrder(after map[string][]string) (order []string) {
	seen := map[string]bool{}
	var visit func(string)
	visit = func(guest string) {
		if _, among := after[guest]; !among || seen[guest] {
			return
		}
		seen[guest] = true
		for _, other := range after[guest] {
			visit(other)
		}
		order = append(order, guest)
	}
	for _, guest := range slices.Sorted(maps.Keys(after)) {
		visit(guest)
	}
	return order
}

// Status is a site as shown to users.
type Status struct {
	Settings
	Revision  string    `json:"revision,omitempty"` // of its settings
	Revoked   bool      `json:"revoked,omitempty"`
	TakenOver time.Time `json:"taken_over,omitzero"` // when its guests failed over to this cluster
	Copies    []Copy    `json:"copies"`
	// Empty is true if there has been no copy of any guest for longer than the maximum age.
	Empty bool `json:"empty,omitempty"`
	// Takeover is the progress of the last site failover. Only the host with the copies reports it, until its daemon
	// exits.
	Takeover []Taken `json:"takeover,omitempty"`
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
	// Deleted is true if it is left out because the sender has deleted it, which is not a failure.
	Deleted bool `json:"deleted,omitempty"`
}

// Status combines a site with the records of its guests.
func (s *Site) Status(records map[string]Record, now time.Time) Status {
	st := Status{Settings: s.Settings, Revoked: s.Secret == "", TakenOver: s.TakenOver, Copies: []Copy{}}
	late := func(t time.Time) bool {
		return !st.Revoked && s.TakenOver.IsZero() && now.Sub(t) > time.Duration(s.MaxAgeSeconds)*time.Second
	}
	for _, guest := range slices.Sorted(maps.Keys(records)) {
		r := records[guest]
		c := Copy{Guest: guest, Time: r.Time, Overdue: late(r.Time), Sending: r.Sending != nil, Bytes: r.Bytes, OfBytes: r.OfBytes, Error: r.Error, TakenOver: r.TakenOver}
		c.Unchecked, c.Deleted = r.Unchecked, !r.Deleted.IsZero()
		if r.Time.IsZero() {
			c.Overdue = late(s.Since)
		}
		st.Copies = append(st.Copies, c)
	}
	st.Empty = len(records) == 0 && late(s.Since)
	return st
}
