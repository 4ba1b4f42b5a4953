package sim

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Mutant is a deliberate mistake, made between the decisions and their drivers, or in a driver. The zero value
// makes none.
type Mutant struct {
	Name string
	// Stuck: it endangers nothing, the guest just does not come back.
	Stuck bool
	check string // that has to find it; empty: any

	events       func(*engine, primaryfsm.Event) primaryfsm.Event
	actions      func(*engine, primaryfsm.Event, []primaryfsm.Action) []primaryfsm.Action
	replicaEvent func(*side, replicafsm.Event) replicafsm.Event
	decisions    func(*side, replicafsm.Event, []replicafsm.Action) []replicafsm.Action
	commands     func(*raft, raftstate.Command, raftstate.Assignment) raftstate.Verdict

	ungated         bool            // emits whatever the core calls blocked
	staleDisk       bool            // starts from any disk
	disclaimsLiving bool            // reports processes as ended without checking
	loses           raftstate.Epoch // every so many epochs one is acknowledged and not applied
	tears           bool            // takes over with half of the epoch that was on its way
	unflushed       bool            // writes the marker before the journal is on the disk
	flushLies       bool            // acknowledges the guest's writes as durable at once
	silentStart     bool            // starts a guest without a record in the event log
	silentFailover  bool
	vain            bool               // starts successors of a replica while its right has not ended, and ends them at once
	staleRequest    bool               // obeys an operator's request that was made before the guest ran again elsewhere
	wrongCopy       bool               // gives away copies of pages that it knows to be wrong
	olderCopy       bool               // answers for pages before the newest epoch has been applied
	forgetsHarvest  bool               // takes pages that a failed capture has harvested for clean
	forgetsFlight   bool               // takes pages that are on their way to the replica for its own
	earlyImage      bool               // saves the last epoch that was captured before the suspend command
	trustsStop      bool               // assumes that the last primary has flushed its disk at a clean stop
	credulous       bool               // takes any word of a run for the frame that waits
	runsOn          bool               // lets a run go on after the next epoch
	forgetsPage     bool               // takes over without all that a run has written
	dropsMemory     func(*engine) bool // stops sending memory although the core needs it
	freeReads       bool               // lets output out at once if the mirror has all writes before it
	ignoresHealth   bool               // does not notify the replica's core that it is impaired
	unlogged        bool               // obeys an operator's request that it could not log
}

func (m *Mutant) toPrimary(e *engine, ev primaryfsm.Event) primaryfsm.Event {
	if m.events != nil {
		return m.events(e, ev)
	}
	return ev
}

func (m *Mutant) fromPrimary(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
	if m.actions != nil {
		return m.actions(e, ev, a)
	}
	return a
}

func (m *Mutant) toReplica(s *side, ev replicafsm.Event) replicafsm.Event {
	if m.replicaEvent != nil {
		return m.replicaEvent(s, ev)
	}
	return ev
}

func (m *Mutant) fromReplica(s *side, ev replicafsm.Event, a []replicafsm.Action) []replicafsm.Action {
	if m.decisions != nil {
		return m.decisions(s, ev, a)
	}
	return a
}

func (m *Mutant) apply(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
	if m.commands != nil {
		return m.commands(r, c, before)
	}
	return r.state.Apply(c, r.index)
}

func (m *Mutant) losesEpoch(s *sent) bool { return m.loses != 0 && s.number%m.loses == 0 }
