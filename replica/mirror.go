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
	// headStart is the minimum time that a mirror allows its primary for a Raft commit. It is added to the silence
	// limit, by which time the primary has detected the loss of the stream.
	headStart = 200 * time.Millisecond
	// reconnectTime caps the extra delay after a cluster network outage, during which the primary's backoff has grown.
	reconnectTime = 10 * time.Second
	// reclaimPages is the number of pages freed per step, which takes about a millisecond.
	reclaimPages = 2048
)

// startDelay starts the timer for d. It does not use the silence detector, whose grace period is cancelled by a late
// probe and renewed by every stall of this process. The caller must hold s.mu.
func (s *Side) startDelay(d replicafsm.Delay) {
	s.stopDelay()
	outage := min(max(0, s.cfg.Clock()-s.LastActivity()-s.cfg.Silence), reconnectTime)
	s.delay = time.AfterFunc(max(d.AtLeast, s.cfg.Silence+headStart+outage), func() { s.Step(replicafsm.DelayOver{ID: d.ID}) })
}

func (s *Side) stopDelay() {
	if s.delay != nil {
		s.delay.Stop()
	}
}

// Suspicion returns the reason why a mirror is waiting to restart the guest, or "" if it is not waiting.
func (s *Side) Suspicion() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Suspicion()
}

// reclaimer returns the image's memory to the host when the replica becomes a mirror. That takes seconds for a large
// guest, so it is done in the background.
type reclaimer struct {
	mu      sync.Mutex
	ram     checkpoint.Base
	left    int  // pages below this index may hold data
	started bool // the memory is unused and may be freed
}

// cancel stops reclaiming. It must be called before the memory is written.
func (r *reclaimer) cancel() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left, r.started = r.ram.Pages(), false
}

// start allows the memory to be freed.
func (r *reclaimer) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started = true
}

// run frees memory until all of it is zero, cancel is called or quit is closed.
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

// dropMemory starts to free the image's memory, unless a fork reads it. It is called after each disks-only epoch.
func (x *session) dropMemory() {
	s := x.s
	x.markFramesMissing()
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

// keepMemory must be called before the image's memory is written.
func (s *Side) keepMemory() {
	s.disksOnly = false
	s.memory.cancel()
}

// clearMemory zeroes the memory for a boot.
func (s *Side) clearMemory() error {
	s.memory.start()
	return s.memory.run(s.quit)
}

// markEarly writes and proposes the disk marker for a restart that is waiting for other guests. If this host reboots in
// the meantime, the guest can then start here without the failed host.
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
	// If this proposal is lost, the primary's side repeats it after the boot.
	s.cfg.Handler.Propose(raftstate.Command{Kind: raftstate.Mark, Guest: s.cfg.Guest, Term: primaryTerm, By: s.cfg.Self, ID: fmt.Sprint("mark-", s.cfg.Self, "-", primaryTerm)})
}

// AwaitsBoot reports whether a restart is waiting for replicafsm.MayBoot.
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
