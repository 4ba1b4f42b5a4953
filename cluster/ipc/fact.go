package ipc

import (
	"slices"
	"time"
)

// Fact is one thing that a part of a process knows of its guest's protection, and that holds now. cluster/health makes the sentence of all
// facts that people read; no other place does. Before level 2: a process may tell none, and have a sentence of its own (Status.Detail).
type Fact struct {
	Kind  string `json:"kind"`
	Host  string `json:"host,omitempty"`  // the other host that it is about
	Text  string `json:"text,omitempty"`  // the cause, in the words of whoever met it
	Since Moment `json:"since,omitzero"`  // when it began
	Until Moment `json:"until,omitzero"`  // when it ends by itself; zero: not known
	Cause string `json:"cause,omitempty"` // the code for Text: a raftstate.Cause with FactEvacuate, else one of those below
}

// The kinds of Fact.
const (
	// Of a process that runs the guest.
	FactFault      = "fault"       // this host can't run the guest any more
	FactPageLost   = "page-lost"   // a page can't be read that the guest does not need: no replica can be filled from its memory
	FactDoubt      = "doubt"       // Raft is asked whether this process still runs the guest
	FactLeaving    = "leaving"     // Raft is asked whether the guest may go on without its replica
	FactReplicaOff = "replica-off" // the guest goes on without a replica for a while
	FactNoStream   = "no-stream"   // there is no checkpoint stream to the replica; Text is why the last attempt failed, if one has
	FactStream     = "stream"      // there is one
	FactCatchUp    = "catch-up"    // the guest stands still until the replica has caught up
	FactCrashLoop  = "crash-loop"  // the guest fails at every boot
	FactEnded      = "ended"       // this process does not run the guest any more

	// Of a process that holds the guest's copy.
	FactUnfit = "unfit" // the copy could not go on here
	FactLag   = "lag"   // its durable epoch is seconds behind the acknowledged one
	FactAsks  = "asks"  // it has lost the primary, and asks for the guest
	// The medium in the guest's drive can't be had on this host: the guest would find the drive empty.
	FactMedium = "medium"

	// Of either.
	FactNotice = "notice" // something has just happened to an order, a disk or the event log
)

// Causes of a FactNoStream.
const (
	CauseUnreachable = "unreachable" // the other host did not answer, or the connection failed
	CauseRefused     = "refused"     // the replica's process does not want the stream
	CauseEnded       = "ended"       // the stream has ended
)

// Moment is a point in time, to the second, by the clock of the host that tells of it. The zero value stands for "not known".
type Moment struct{ time.Time }

// At is the Moment of a time.
func At(t time.Time) Moment { return Moment{t.Truncate(time.Second)} }

// String is the moment as operators read it, in the time zone of this host, which it names: they may be in another one.
func (m Moment) String() string { return m.Local().Format(time.DateTime + " MST") }

// near says that two are the same moment, worked out at different times.
func (m Moment) near(o Moment) bool {
	d := m.Sub(o.Time)
	return -2*time.Second < d && d < 2*time.Second
}

// Timeline remembers since when facts hold, so that the parts that tell them need no clock.
type Timeline struct{ last []Fact }

// Date returns facts with the moment at which each began. Between two calls a fact is the same one if its kind and host are: a text may change.
func (t *Timeline) Date(facts []Fact, now Moment) []Fact {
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
