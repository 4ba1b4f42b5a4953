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
