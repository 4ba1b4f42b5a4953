package replica

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Reasons for dropping a fork.
var (
	errFailingOver  = errors.New("the guest is failing over to this host, which takes priority")
	errResyncing    = errors.New("the replica is resynchronizing")
	errNoReplica    = errors.New("the replica has exited")
	errDamagedImage = errors.New("a page of the replica's memory is damaged; try again after the primary has resent it")
	errNewerFork    = errors.New("another fork has taken its place")
)

// Fork forks the replica as soon as it is up to date (see progress), so the fork includes everything acknowledged to
// clients so far. The fork lasts only while this side is a replica that is eligible for failover and has not begun one.
// There is at most one fork at a time.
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

// Forked reports whether a fork is active, which a new one would replace.
func (s *Side) Forked() bool {
	o := s.fork.Load()
	return o != nil && !o.Dropped()
}

// dropFork drops the current fork, if any, without blocking. The caller must hold s.mu.
func (s *Side) dropFork(why error) {
	if o := s.fork.Swap(nil); o != nil {
		o.Drop(why)
	}
}

// forkDropReason returns the reason for dropping a fork when the replica enters the given state.
func forkDropReason(state replicafsm.State) error {
	switch state {
	case replicafsm.Promoting, replicafsm.Activating:
		return errFailingOver
	case replicafsm.Syncing:
		return errResyncing
	}
	return errNoReplica
}

// preserveForFork preserves for a fork the pages that e is about to overwrite.
func (x *session) preserveForFork(o *fork.Origin, e *checkpoint.Staged) {
	if o.Begun() {
		o.KeepPages(e.Pages())
	}
}

// beginFork starts a pending fork at the last applied epoch, or clears a fork that has been dropped.
func (x *session) beginFork(o *fork.Origin) {
	s, i := x.s, x.s.image
	switch {
	case o.Dropped():
		s.fork.CompareAndSwap(o, nil)
	case !o.Begun() && s.runs.HasRun() && x.declineRun(i.Epoch): // the primary will send another epoch
	case !o.Begun() && x.complete && len(x.lostPages()) == 0:
		o.Begin(fork.Snapshot{Epoch: i.Epoch, State: i.State, Arrived: i.Arrived, DisksOnly: !s.holdsMemory()}, o.View.Begin())
		x.beginTraffic(o.Traffic())
	}
}
