package roles

import (
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica"
)

// Suspended saves this process's copy of a suspended guest, once machine and disks are quiescent. i is the image on the
// replica's side.
func (h *replicaSide) Suspended(t raftstate.Term, i *replica.Image) error {
	r := (*Roles)(h)
	suspended := lockstep.SuspendedState{State: i.State, At: i.Arrived}
	if e := r.Engine(); e != nil {
		<-e.Ended() // the vCPUs have stopped, the disks' workers have drained
		suspended = e.SuspendedState()
	}
	if suspended.State == nil {
		return errors.New("the machine's state was not taken")
	}
	if err := r.cfg.Store.Flush(); err != nil {
		return err
	}
	return r.cfg.Save(t, suspended)
}

// Loaded records that the machine holds the memory and state of Config.Resumes. pausedAt is when the guest was paused,
// on Config.Clock.
func (r *Roles) Loaded(pausedAt time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pausedAt = &pausedAt
}

// resumeObsolete reports whether this process was started for a saved memory that, according to a, it will not resume. Its
// memory is not blank, so it can't serve any other purpose. The caller must hold r.mu.
func (r *Roles) resumeObsolete(a raftstate.Assignment) bool {
	if r.cfg.Resumes == 0 || r.resumed {
		return false
	}
	r.resumed = a.Runs() && a.Primary == r.cfg.Self
	return !r.resumed && (a.Suspended.Term != r.cfg.Resumes || !a.Suspended.Has(r.cfg.Self.Host))
}

// resume continues the guest from the loaded state. Permission comes from the Start entry.
func (r *Roles) resume(a raftstate.Assignment, decided time.Duration) error {
	r.mu.Lock()
	pausedAt := r.pausedAt
	r.mu.Unlock()
	if pausedAt == nil || a.BaseTerm != r.cfg.Resumes {
		return fmt.Errorf("term %d continues from the memory of term %d, which this process does not hold", a.Term, a.BaseTerm)
	}
	detail := map[string]any{"resumed": true, "suspended_seconds": (r.cfg.Clock() - *pausedAt).Seconds()}
	r.cfg.Events.Note(audit.GuestStart, detail) // the Raft entry is the durable record: the memory can be resumed only once
	if err := r.cfg.Store.Flush(); err != nil {
		return err
	}
	if a.Rewound == a.BaseTerm && r.cfg.Generation != nil { // restored from a snapshot, so the guest has run from this state before
		r.cfg.Generation(a)
	}
	r.cfg.Machine.AdvanceClock(r.cfg.Clock() - *pausedAt)
	return r.begin(lockstep.Start{Assignment: a, Since: decided}, &replica.Image{})
}
