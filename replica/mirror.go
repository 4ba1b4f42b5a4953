package replica

import (
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

const (
	// headStart is the least time that a mirror leaves its primary for a Raft commit, beyond the silence limit after which the primary has noticed
	// that the stream is lost.
	headStart = 200 * time.Millisecond
	// reconnectTime limits what is added after an outage of the cluster's network. The primary's backoff has grown with the outage.
	reconnectTime = 10 * time.Second
	// reclaimPages are freed at once, in about a millisecond.
	reclaimPages = 2048
)

// startDelay runs with s.mu held. It does not use the silence detector, whose grace a late probe cancels and every stall of this process renews.
func (s *Side) startDelay(d replicafsm.Delay) {
	s.stopDelay()
	outage := min(max(0, s.cfg.Clock()-s.Heard()-s.cfg.Silence), reconnectTime)
	s.delay = time.AfterFunc(max(d.AtLeast, s.cfg.Silence+headStart+outage), func() { s.Step(replicafsm.DelayOver{ID: d.ID}) })
}

func (s *Side) stopDelay() {
	if s.delay != nil {
		s.delay.Stop()
	}
}

// Suspicion says why a mirror is waiting to restart the guest; "": it is not.
func (s *Side) Suspicion() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Suspicion()
}

// reclaimer returns the image's memory to the host when the replica becomes a mirror. That takes seconds for a large guest, so it is done in
// the background.
type reclaimer struct {
	mu      sync.Mutex
	ram     checkpoint.Base
	left    int  // the pages before this one may hold data
	started bool // nothing uses the memory
}

// keep is called before the memory is written.
func (r *reclaimer) keep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left, r.started = r.ram.Pages(), false
}

// start gives the memory up.
func (r *reclaimer) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started = true
}

// run frees memory until all is zero, keep is called or quit is closed.
func (r *reclaimer) run(quit <-chan struct{}) error {
	for {
		select {
		case <-quit:
			return errEnded
		default:
		}
		if more, err := r.step(); err != nil || !more {
			return err
		}
	}
}

func (r *reclaimer) step() (more bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.started || r.left == 0 {
		return false, nil
	}
	from := max(0, r.left-reclaimPages)
	if err := checkpoint.Discard(r.ram, from, r.left-from); err != nil {
		return false, fmt.Errorf("free the replica's memory: %w", err)
	}
	r.left = from
	return true, nil
}

// dropMemory is called after each epoch that carries only disk writes.
func (x *session) dropMemory() {
	s := x.s
	x.missFrames()
	if s.disksOnly || s.fork.Load().ReadsMemory() {
		return
	}
	s.disksOnly = true
	if err := s.runs.Drop(); err != nil {
		s.Step(replicafsm.Failed{Err: err.Error()})
		return
	}
	s.memory.start()
	s.running.Go(func() { s.log.Info("the replica holds only the disks", zap.Error(s.memory.run(s.quit))) })
}

// keepMemory is called before the image's memory is written.
func (s *Side) keepMemory() {
	s.disksOnly = false
	s.memory.keep()
}

// clearMemory makes the memory blank for a boot.
func (s *Side) clearMemory() error {
	s.memory.start()
	return s.memory.run(s.quit)
}

// markEarly writes and proposes the disk marker of a restart that waits for other guests. If this host reboots meanwhile, the guest can then start
// here without the lost one.
func (s *Side) markEarly(primaryTerm raftstate.Term) {
	s.waitSessions(0)
	err := s.adoptRunWrites()
	if err == nil {
		err = s.cfg.Store.Flush()
	}
	if err == nil {
		err = s.cfg.Store.WriteMarker(primaryTerm, s.image.Epoch)
	}
	if err != nil {
		s.Step(replicafsm.Failed{Err: "mark the mirror's disks as current: " + err.Error()})
		return
	}
	s.image.Marker = primaryTerm
	// If this is lost, the primary's side repeats it after the boot.
	s.cfg.Handler.Propose(raftstate.Command{Kind: raftstate.Mark, Guest: s.cfg.Guest, Term: primaryTerm, By: s.cfg.Self, ID: fmt.Sprint("mark-", s.cfg.Self, "-", primaryTerm)})
}

// AwaitsBoot reports that a restart waits for replicafsm.MayBoot.
func (s *Side) AwaitsBoot() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.AwaitsBoot()
}

func (s *Side) holdsMemory() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.HoldsMemory()
}
