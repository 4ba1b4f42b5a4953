package sim

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

func mirrorMutants() []*Mutant {
	return []*Mutant{
		{
			Name: "drops the memory before DropMemory is committed", check: checkTolerant,
			dropsMemory: func(e *engine) bool { return e.mirror.wanted && e.core.Assignment().FaultTolerant() },
		},
		{
			Name: "drops the memory while ProtectMemory is open", check: checkTolerant,
			dropsMemory: func(e *engine) bool { return e.mirror.wanted && e.core.Mirrored() },
		},
		{
			Name: "proposes ProtectMemory in the middle of the memory copy", check: checkTolerant,
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if c, ok := ev.(primaryfsm.Captured); ok && e.mirror.memory == memoryCopy {
					c.NoMemory = false
					return c
				}
				return ev
			},
		},
		{Name: "a reply without disk writes does not wait for the mirror", check: checkRead, freeReads: true},
		{
			Name: "output does not wait during a memory copy", check: checkOutput,
			actions: func(e *engine, ev primaryfsm.Event, a []primaryfsm.Action) []primaryfsm.Action {
				if c, ok := ev.(primaryfsm.Captured); ok && e.mirror.memory == memoryCopy {
					return append(slices.Clone(a), primaryfsm.Release{UpTo: c.Epoch})
				}
				return a
			},
		},
		{
			Name: "restarts by the operator's mode instead of the committed one", check: checkTolerant,
			decisions: activating(func(a *replicafsm.Activate) { a.Restart = a.Restart || a.Assignment.Spec.Mode == raftstate.Mirror }),
		},
		{
			Name: "a mirror resumes the guest instead of booting it", check: checkMemory,
			decisions: activating(func(a *replicafsm.Activate) { a.Restart = false }),
		},
		{
			Name: "a restart lacks the disk writes of a run that has reported output", check: checkWrites,
			decisions: activating(func(a *replicafsm.Activate) {
				if a.Restart {
					a.Run = 0
				}
			}),
		},
		{
			Name: "a mirror waits for only half of the restart delay", check: checkRestart,
			decisions: func(_ *side, _ replicafsm.Event, all []replicafsm.Action) []replicafsm.Action {
				for i, a := range all {
					if d, ok := a.(replicafsm.Delay); ok {
						all[i] = replicafsm.Delay{ID: d.ID, AtLeast: d.AtLeast / 2}
					}
				}
				return all
			},
		},
		{Name: "a replica that has stalled gives its primary no head start", check: checkHarm, ignoresHealth: true},
		{
			Name: "never returns from mirror mode", Stuck: true,
			events: func(_ *engine, ev primaryfsm.Event) primaryfsm.Event {
				if m, ok := ev.(primaryfsm.MirrorWanted); ok && !m.On {
					return nil
				}
				return ev
			},
		},
	}
}

// activating changes how a replica takes the guest over.
func activating(change func(*replicafsm.Activate)) func(*side, replicafsm.Event, []replicafsm.Action) []replicafsm.Action {
	return func(_ *side, _ replicafsm.Event, all []replicafsm.Action) []replicafsm.Action {
		all = slices.Clone(all)
		for i, a := range all {
			if a, ok := a.(replicafsm.Activate); ok {
				change(&a)
				all[i] = a
			}
		}
		return all
	}
}

// mirrorHasWritesOf reports that a mirror has acknowledged all disk writes up to an event.
func (e *engine) mirrorHasWritesOf(f *event) bool {
	return e.core.Mirrored() && !e.core.NeedsMemory() && !e.core.Blocked() && e.p.host.g.checks.held[e.core.Entitled()].contains(f.lastWrite())
}
