package replica

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Why a Side drops a fork.
var (
	errTakesOver    = errors.New("the guest is failing over to this host, which takes priority")
	errRefilled     = errors.New("the replica is resynchronizing")
	errNoReplica    = errors.New("the replica has exited")
	errDamagedImage = errors.New("a page of the replica's memory is damaged; try again after the primary has resent it")
	errNewerFork    = errors.New("another fork has taken its place")
)

// Fork has the replica forked as soon as it is up to date (see progress), so the fork has all that clients were told until now. The fork
// lasts only as long as this side is a replica that may take over and does not. There is one at a time.
func (s *Side) Fork(o *fork.Origin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state := s.core.State(); s.closed || state != replicafsm.Replica {
		o.Drop(fmt.Errorf("this host currently has no complete replica of the guest (%s)", state))
		return
	}
	s.dropFork(errNewerFork)
	s.fork.Store(o)
}

// Forked says that a fork lasts, whose place another one would take.
func (s *Side) Forked() bool {
	o := s.fork.Load()
	return o != nil && !o.Dropped()
}

// dropFork gives the fork up, if there is one; s.mu is held. It waits for nothing.
func (s *Side) dropFork(why error) {
	if o := s.fork.Swap(nil); o != nil {
		o.Drop(why)
	}
}

// endOfFork is why a fork can't go on with a replica that has come to another state.
func endOfFork(now replicafsm.State) error {
	switch now {
	case replicafsm.Promoting, replicafsm.Activating:
		return errTakesOver
	case replicafsm.Syncing:
		return errRefilled
	}
	return errNoReplica
}

// keepFor saves for a fork what an epoch is about to overwrite in memory.
func (x *session) keepFor(o *fork.Origin, e *checkpoint.Staged) {
	if o.Begun() {
		o.KeepPages(e.Pages())
	}
}

// beginFork gives a fork that waits for its moment the epoch that was applied last, and forgets one that is over.
func (x *session) beginFork(o *fork.Origin) {
	s, i := x.s, x.s.image
	switch {
	case o.Dropped():
		s.fork.CompareAndSwap(o, nil)
	case !o.Begun() && s.runs.Has() && x.declineRun(i.Epoch): // the primary sends another epoch
	case !o.Begun() && x.whole && len(x.lostPages()) == 0:
		o.Begin(fork.Moment{Epoch: i.Epoch, State: i.State, Arrived: i.Arrived, DisksOnly: !s.holdsMemory()}, o.View.Begin())
		x.beginTraffic(o.Traffic())
	}
}
