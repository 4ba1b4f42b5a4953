package site

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
)

// Next is the backup that is to be sent; nil: none. last is the last good one of the guest's plan. One under way comes first: over a thin line nothing
// would ever become whole if each new series took its place.
func (r *Record) Next(last *backupplan.Backup) *backupplan.Backup {
	if r.Sending != nil || last == nil || last.At.Equal(r.Done) {
		return r.Sending
	}
	return last
}

// Sender is the host that sends a backup: the one that has made it, or another one of the guest, which may have the same directory.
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
	// At is by the receiver's clock. Time is the moment that it holds, as the sender says, but never after At.
	Time, At time.Time
	Damage   string // why it can't be restored
	Locked   bool   // that is only a missing encryption key
}

// Problem says why a copy with Damage can't be restored.
func (a Arrival) Problem() string {
	if a.Locked {
		return a.Label() + " is locked (" + a.Damage + ")"
	}
	return a.Label() + " is damaged (" + a.Damage + ")"
}

// Expired are the series to delete. all are in the order of the moments that they hold. A series goes once a later good copy, and all of its own, have been
// here for keep. Neither numbers of copies nor what a sender says of time shorten that, so no sender can push good copies out with bad ones.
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

// StartOrder sorts guests so that each comes after those that it starts after. A circle, which only a sender's lie makes, is cut somewhere.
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

// Status is a site as people see it.
type Status struct {
	Settings
	Revision  string    `json:"revision,omitempty"` // of its settings
	Revoked   bool      `json:"revoked,omitempty"`
	TakenOver time.Time `json:"taken_over,omitzero"` // when its guests were taken over here
	Copies    []Copy    `json:"copies"`
	// Empty says that there is no copy of any guest, for longer than a copy may be old.
	Empty bool `json:"empty,omitempty"`
	// Takeover is how far the last one is. Only the host with the copies tells, until its daemon ends.
	Takeover []Taken `json:"takeover,omitempty"`
}

// Copy is the newest whole one of a guest.
type Copy struct {
	Guest   string    `json:"guest"`
	Time    time.Time `json:"time,omitzero"` // the moment that it holds; missing: there is none
	Overdue bool      `json:"overdue,omitempty"`
	// Sending says that a newer one is under way, of which Bytes of OfBytes have arrived.
	Sending bool   `json:"sending,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	OfBytes int64  `json:"of_bytes,omitempty"`
	Error   string `json:"error,omitempty"` // of the last attempt
	// TakenOver says that the other site has refused it, because it runs the guests.
	TakenOver bool `json:"taken_over,omitempty"`
	// Unchecked says that the guest booted although the other site could not be asked whether it has taken over.
	Unchecked bool `json:"unchecked,omitempty"`
	Deleted   bool `json:"deleted,omitempty"` // the sender has deleted the guest
}

// Taken is a guest in a takeover.
type Taken struct {
	Guest string    `json:"guest"`
	Time  time.Time `json:"time,omitzero"` // what it has written since is lost
	// Done says that it was restored and, unless Stopped, told to start. Error says why it is left out, or has failed.
	Done     bool     `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Stopped says that it is not started, because an operator had stopped it.
	Stopped bool `json:"stopped,omitempty"`
	// Older says that a newer copy is damaged. A warning names it.
	Older bool `json:"older,omitempty"`
	// Deleted says that it is left out because the sender has deleted it, which is not a failure.
	Deleted bool `json:"deleted,omitempty"`
}

// Status puts a site and the records of its guests together.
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
