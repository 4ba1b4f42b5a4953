package ipc

import (
	"slices"
	"time"
)

// Fact is a current condition that affects a guest's protection, reported by a component of a process. Only
// cluster/health turns facts into text for users. Before level 2 a process may report no facts, and set Status.Detail
// itself.
type Fact struct {
	Kind  string    `json:"kind"`
	Host  string    `json:"host,omitempty"`  // the other host concerned
	Text  string    `json:"text,omitempty"`  // the cause, as described where it occurred
	Since Timestamp `json:"since,omitzero"`  // when it began
	Until Timestamp `json:"until,omitzero"`  // when it ends by itself; zero if unknown
	Cause string    `json:"cause,omitempty"` // the code for Text: a raftstate.Cause with FactEvacuate, otherwise a constant below
}

// The kinds of Fact.
const (
	// Reported by a process that runs the guest.
	FactFault      = "fault"       // this host can no longer run the guest
	FactPageLost   = "page-lost"   // a page that the guest does not need is unreadable, so no replica can be synchronized
	FactDoubt      = "doubt"       // asking Raft whether this process still runs the guest
	FactLeaving    = "leaving"     // asking Raft whether the guest may continue without its replica
	FactReplicaOff = "replica-off" // the guest runs without a replica for a while
	FactNoStream   = "no-stream"   // no checkpoint stream to the replica; Text is why the last attempt failed, if any
	FactStream     = "stream"      // the checkpoint stream is connected
	FactCatchUp    = "catch-up"    // the guest is paused until the replica catches up
	FactCrashLoop  = "crash-loop"  // the guest fails at every boot
	FactEnded      = "ended"       // this process no longer runs the guest

	// Reported by a replica's process.
	FactUnfit            = "unfit" // the guest could not continue here
	FactLag              = "lag"   // its durable epoch is seconds behind the acknowledged one
	FactRequestsFailover = "asks"  // it has lost the primary, and requests a failover
	// FactMedium means that the medium in the guest's drive is unavailable on this host, so the guest would find the
	// drive empty.
	FactMedium = "medium"

	// Reported by either.
	FactNotice = "notice" // a recent event that concerns a command, a disk or the event log
)

// Causes of a FactNoStream.
const (
	CauseUnreachable = "unreachable" // the other host did not answer, or the connection failed
	CauseRefused     = "refused"     // the replica's process rejected the stream
	CauseEnded       = "ended"       // the stream has ended
)

// Timestamp is a time with a resolution of one second, by the clock of the reporting host. The zero value means
// unknown.
type Timestamp struct{ time.Time }

// At returns t as a Timestamp.
func At(t time.Time) Timestamp { return Timestamp{t.Truncate(time.Second)} }

// String formats the time in this host's time zone. It names the zone, because the reader may be in another.
func (m Timestamp) String() string { return m.Local().Format(time.DateTime + " MST") }

// near reports whether m and o are close enough to be two computations of the same time.
func (m Timestamp) near(o Timestamp) bool {
	d := m.Sub(o.Time)
	return -2*time.Second < d && d < 2*time.Second
}

// Timeline records when facts began, so that the components that report them need no clock.
type Timeline struct{ last []Fact }

// Stamp returns a copy of facts with Since set. Across calls a fact is identified by its kind and host; its text may
// change.
func (t *Timeline) Stamp(facts []Fact, now Timestamp) []Fact {
	dated := slices.Clone(facts)
	for i := range dated {
		f := &dated[i]
		before := slices.IndexFunc(t.last, func(o Fact) bool { return o.Kind == f.Kind && o.Host == f.Host })
		switch {
		case before < 0 && f.Since.IsZero():
			f.Since = now
		case before >= 0:
			if f.Since.IsZero() {
				f.Since = t.last[before].Since
			}
			if f.Until.near(t.last[before].Until) {
				f.Until = t.last[before].Until
			}
		}
	}
	t.last = dated
	return slices.Clone(dated)
}
