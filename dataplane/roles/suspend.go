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

// Suspended has this process's copy saved, of which i is the replica's side. What the copy is made of is at rest by then.
func (h *replicaSide) Suspended(t raftstate.Term, i *replica.Image) error {
	r := (*Roles)(h)
	still := lockstep.SuspendedState{State: i.State, At: i.Arrived}
	if e := r.Engine(); e != nil {
		<-e.Ended() // the vCPUs have stopped, the disks' workers have drained
		still = e.SuspendedState()
	}
	if still.State == nil {
		return errors.New("the machine's state was not taken")
	}
	if err := r.cfg.Store.Flush(); err != nil {
		return err
	}
	return r.cfg.Save(t, still)
}

// Loaded says that the machine holds the memory and the state of Config.Resumes, and since when the guest stands still, on Config.Clock.
func (r *Roles) Loaded(stood time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stood = &stood
}

// outlived reports that this process was started for a saved memory which, by an assignment, it will not resume. Its memory is not blank, so it is of
// no use for anything else. r.mu is held.
func (r *Roles) outlived(a raftstate.Assignment) bool {
	if r.cfg.Resumes == 0 || r.resumed {
		return false
	}
	r.resumed = a.Runs() && a.Primary == r.cfg.Self
	return !r.resumed && (a.Suspended.Term != r.cfg.Resumes || !a.Suspended.Has(r.cfg.Self.Host))
}

// resume lets the guest go on from what was loaded. The Start entry is the permission.
func (r *Roles) resume(a raftstate.Assignment, decided time.Duration) error {
	r.mu.Lock()
	stood := r.stood
	r.mu.Unlock()
	if stood == nil || a.BaseTerm != r.cfg.Resumes {
		return fmt.Errorf("term %d continues from the memory of term %d, which this process does not hold", a.Term, a.BaseTerm)
	}
	detail := map[string]any{"resumed": true, "suspended_seconds": (r.cfg.Clock() - *stood).Seconds()}
	r.cfg.Events.Note(audit.GuestStart, detail) // Raft's entry is the record: the memory can't be resumed a second time
	if err := r.cfg.Store.Flush(); err != nil {
		return err
	}
	if a.Rewound == a.BaseTerm && r.cfg.Generation != nil { // the memory has come with restored disks, and has gone another way before
		r.cfg.Generation(a)
	}
	r.cfg.Machine.AdvanceClock(r.cfg.Clock() - *stood)
	return r.begin(lockstep.Start{Assignment: a, Since: decided}, &replica.Image{})
}
