package sim

import (
	"encoding/json"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Mutants are deliberate mistakes. The checks must find each of them.
func Mutants() []*Mutant {
	return slices.Concat(primaryMutants(), replicaMutants(), raftstateMutants(), driverMutants(), lockstepMutants(), mirrorMutants())
}

// without leaves out the actions that a mistaken primary forgets.
func without(forgets func(*engine, primaryfsm.Event, primaryfsm.Action) bool) func(*engine, primaryfsm.Event, []primaryfsm.Action) []primaryfsm.Action {
	return func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
		return slices.DeleteFunc(slices.Clone(a), func(a primaryfsm.Action) bool { return forgets(e, ev, a) })
	}
}

func primaryMutants() []*Mutant {
	return []*Mutant{
		{
			Name: "output leaves before its epoch is acknowledged",
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if c, ok := ev.(primaryfsm.Captured); ok {
					return append(slices.Clone(a), primaryfsm.Release{UpTo: c.Epoch})
				}
				return a
			},
		},
		{
			Name: "protects before holding output",
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				_, captured := ev.(primaryfsm.Captured)
				if !captured {
					return a
				}
				return slices.DeleteFunc(slices.Clone(a), func(a primaryfsm.Action) bool { _, hold := a.(primaryfsm.Hold); return hold })
			},
		},
		{
			Name: "opens the gate while it is protected",
			actions: without(func(e *engine, _ primaryfsm.Event, a primaryfsm.Action) bool {
				_, hold := a.(primaryfsm.Hold)
				return hold && !e.core.Ended()
			}),
		},
		{
			Name: "takes a lost stream for a lost replica: output leaves before Raft has committed solo",
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if _, ok := ev.(primaryfsm.StreamDown); ok && e.core.Assignment().Mode == raftstate.Protected && !e.core.Blocked() {
					return append(slices.Clone(a), primaryfsm.Open{})
				}
				return a
			},
		},
		{
			Name: "takes an unknown outcome for a rejection",
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if v, ok := ev.(primaryfsm.Answered); ok && v.Verdict == nil && e.core.Gated() && !e.core.Blocked() {
					return append(slices.Clone(a), primaryfsm.Open{})
				}
				return a
			},
		},
		{
			Name: "runs on when a switchover takes long",
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if _, ok := ev.(primaryfsm.SwitchoverExpired); ok {
					return append(slices.Clone(a), primaryfsm.Resume{}, primaryfsm.Open{})
				}
				return a
			},
		},
		{
			Name: "emits before the marker is durable", ungated: true,
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if _, ok := ev.(primaryfsm.Begin); ok {
					return append(slices.Clone(a), primaryfsm.Open{})
				}
				return a
			},
		},
		{
			Name: "ignores its own stall",
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if _, ok := ev.(primaryfsm.Stalled); ok {
					return nil
				}
				return ev
			},
		},
		{
			Name: "goes on after it has lost the guest", ungated: true,
			actions: without(func(e *engine, _ primaryfsm.Event, a primaryfsm.Action) bool {
				switch a.(type) {
				case primaryfsm.Drop, primaryfsm.Hold, primaryfsm.Pause, primaryfsm.End:
					return e.core.Ended()
				}
				return false
			}),
		},
		{
			Name: "protects before the replica holds everything",
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if c, ok := ev.(primaryfsm.Captured); ok {
					c.Complete = true
					return c
				}
				return ev
			},
		},
		{
			Name: "believes acknowledgements of epochs that it has not sent",
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if c, ok := ev.(primaryfsm.Acked); ok {
					c.Epoch = e.core.Captured()
					return c
				}
				return ev
			},
		},
		{
			Name: "counts the epochs of a replica as acknowledged that lacks pages of them",
			events: func(_ *engine, ev primaryfsm.Event) primaryfsm.Event {
				if up, ok := ev.(primaryfsm.StreamUp); ok {
					up.Lacking = false
					return up
				}
				return ev
			},
		},
		{
			Name: "repairs a page that was written since the last epoch with the replica's copy",
			events: func(_ *engine, ev primaryfsm.Event) primaryfsm.Event {
				if d, ok := ev.(primaryfsm.Damaged); ok {
					d.Dirty = false
					return d
				}
				return ev
			},
		},
		{
			Name: "never asks again", Stuck: true,
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if _, ok := ev.(primaryfsm.Retry); ok {
					return nil
				}
				return ev
			},
		},
	}
}

func replicaMutants() []*Mutant {
	return []*Mutant{
		{
			Name: "acknowledges after it has asked for a promotion",
			decisions: func(s *side, ev replicafsm.Event, a []replicafsm.Action) []replicafsm.Action {
				for i := range a {
					if k, ok := a[i].(replicafsm.Defer); ok && s.core.State() == replicafsm.Promoting {
						if x := s.sessions[k.Conn]; x != nil && x.waiting != nil {
							x.end.send(ack{x.waiting.number, x.waiting.sum})
						}
					}
				}
				return a
			},
		},
		{
			Name: "takes a refused promotion for a granted one",
			replicaEvent: func(s *side, ev replicafsm.Event) replicafsm.Event {
				a, _ := s.core.Assignment()
				if v, ok := ev.(replicafsm.Answered); ok && !v.Unknown && !v.Verdict.Applied && s.core.State() == replicafsm.Promoting && a.Mode == raftstate.Protected {
					a.Term, a.Mode, a.Primary, a.Replica = a.Term+1, raftstate.Solo, s.p.processID, raftstate.ProcessID{}
					return replicafsm.Applied{Assignment: a}
				}
				return ev
			},
		},
		{
			Name: "acknowledges before it has verified",
			decisions: func(s *side, ev replicafsm.Event, a []replicafsm.Action) []replicafsm.Action {
				// It acknowledges before the state machine has checked: an epoch of an older stream, or one that is
				// dropped.
				for i := range a {
					if d, ok := a[i].(replicafsm.Defer); ok {
						if x := s.sessions[d.Conn]; x != nil && x.waiting != nil {
							x.end.send(ack{x.waiting.number, x.waiting.sum})
						}
					}
				}
				return a
			},
		},
		{
			Name: "takes no notice of pages that it has lost",
			replicaEvent: func(_ *side, ev replicafsm.Event) replicafsm.Event {
				switch ev := ev.(type) {
				case replicafsm.PagesLost:
					return replicafsm.TermReported{}
				case replicafsm.Staged:
					ev.Lost = false
					return ev
				}
				return ev
			},
		},
		{Name: "acknowledges what it has not applied", loses: 20},
		{Name: "takes over with part of an epoch that did not come whole", tears: true},
	}
}

func raftstateMutants() []*Mutant {
	return []*Mutant{
		{
			Name: "Raft's state takes commands of an old term",
			commands: func(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
				if !c.By.IsZero() && c.Term != 0 {
					c.Term, c.ID = before.Term, "" // nor does it know copies
				}
				return r.state.Apply(c, r.index)
			},
		},
		{
			Name: "a process is known by its host, without an incarnation",
			commands: func(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
				switch c.Kind {
				case raftstate.Promote:
					if c.By.Host == before.Replica.Host {
						c.By = before.Replica
					}
				case raftstate.GoSolo, raftstate.Protect, raftstate.Switchover, raftstate.Confirm:
					if c.By.Host == before.Primary.Host {
						c.By = before.Primary
					}
				}
				c.Term, c.ID = before.Term, ""
				return r.state.Apply(c, r.index)
			},
		},
		{
			Name: "a promotion forgets to raise the term",
			commands: func(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
				v := r.state.Apply(c, r.index)
				if v.Applied && c.Kind == raftstate.Promote && v.Assignment.Term == before.Term+1 {
					r.edit(c.Guest, func(a *raftstate.Assignment) {
						a.Term, a.PrimaryTerm = before.Term, before.Term
						a.Unproven, a.Restarted = nil, min(a.Restarted, a.PrimaryTerm)
					})
				}
				return v
			},
		},
		{
			Name: "a host leaves a guest with whatever it has of it",
			commands: func(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
				if c.Kind == raftstate.SetHosts && before.Mode == raftstate.Solo && before.CurrentDisk.Host != before.Primary.Host {
					r.edit(c.Guest, func(a *raftstate.Assignment) {
						a.Unproven, a.CurrentDisk = nil, raftstate.DiskCopy{Host: a.Primary.Host}
					})
				}
				return r.state.Apply(c, r.index)
			},
		},
		{
			Name: "the second of two that ask wins too",
			commands: func(r *raft, c raftstate.Command, before raftstate.Assignment) raftstate.Verdict {
				if c.Kind == raftstate.Promote && before.Mode == raftstate.Solo && before.Primary != c.By {
					r.edit(c.Guest, func(a *raftstate.Assignment) {
						a.Term++
						a.Primary, a.PrimaryTerm, a.Base, a.BaseTerm, a.Gone = c.By, a.Term, c.Epoch, c.Term, nil
					})
					after, _ := r.state.Guest(c.Guest)
					return raftstate.Verdict{Applied: true, Assignment: after, Index: r.index}
				}
				return r.state.Apply(c, r.index)
			},
		},
	}
}

// edit changes the state behind the Raft state's back.
func (r *raft) edit(name string, change func(*raftstate.Assignment)) {
	b, err := r.state.Snapshot()
	if err != nil {
		panic(err)
	}
	var snap struct {
		Version json.RawMessage   `json:"version"`
		Index   json.RawMessage   `json:"index"`
		Floor   json.RawMessage   `json:"floor"`
		Guests  []json.RawMessage `json:"guests"`
		Lives   json.RawMessage   `json:"lives,omitempty"`
	}
	if err := json.Unmarshal(b, &snap); err != nil {
		panic(err)
	}
	for i, g := range snap.Guests {
		var rec struct {
			Assignment raftstate.Assignment `json:"assignment"`
			Recent     json.RawMessage      `json:"recent,omitempty"`
		}
		if err := json.Unmarshal(g, &rec); err != nil {
			panic(err)
		}
		if rec.Assignment.Guest == name {
			change(&rec.Assignment)
		}
		if snap.Guests[i], err = json.Marshal(rec); err != nil {
			panic(err)
		}
	}
	if b, err = json.Marshal(snap); err != nil {
		panic(err)
	}
	if r.state, err = raftstate.Restore(b); err != nil {
		panic(err)
	}
}

func driverMutants() []*Mutant {
	return []*Mutant{
		{Name: "saves a suspended guest as it was before it stood still", earlyImage: true},
		{Name: "starts mirrored from a disk that missed its last flush", trustsStop: true},
		{Name: "resumes from any disk", staleDisk: true},
		{Name: "reports processes as ended without checking", disclaimsLiving: true},
		{Name: "writes the marker before the journal is on the disk", unflushed: true},
		{Name: "acknowledges the guest's writes as durable when they are not", flushLies: true},
		{Name: "gives the primary its copy of a page as of the epoch before", olderCopy: true},
		{Name: "gives the primary a copy of a page that it knows to be wrong", wrongCopy: true},
		{Name: "what a capture that failed has harvested counts as clean", forgetsHarvest: true},
		{Name: "takes a page that is on its way to the replica for one that it has", forgetsFlight: true},
		{Name: "starts processes over and over that it does not want", vain: true, Stuck: true},
		{Name: "starts a guest without a record in the event log", silentStart: true},
		{Name: "takes a guest over without a record in the event log", silentFailover: true},
		{Name: "obeys an operator's old request, though the guest has run elsewhere since", staleRequest: true},
		{Name: "obeys an operator's request that it could not log", unlogged: true},
	}
}
