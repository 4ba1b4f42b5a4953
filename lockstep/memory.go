package lockstep

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/vmm"
)

// memorySync stops and restarts the replication of the guest's memory, as the state machine decides. e.mu guards its
// fields.
type memorySync struct {
	e       *Engine
	desired primaryfsm.MirrorWanted // last value passed to the state machine
	capable raftstate.ProcessID     // last peer that supported mirror mode; the daemon may briefly name no peer
	off     bool                    // epochs carry only disk writes
	copy    *memoryCopy             // nil if no copy is in progress
	discard bool                    // the replica lost pages of a copy, and discards it at the next epoch without memory
	lease   time.Duration           // expiry of the daemon's request to replicate memory
	restart time.Duration           // expiry of its request to restart the guest
	mirror  time.Duration           // expiry of its request to keep the guest mirrored until the restart
}

// requested reports whether the daemon wants the memory on the replica, for a switchover.
func (m *memorySync) requested(now time.Duration) bool { return now < m.lease }

// complete reports whether epochs keep the replica's memory complete, or will after the sync in progress.
func (m *memorySync) complete() bool { return !m.off && m.copy == nil }

// mirrorReason returns why the guest should be mirrored, or "" if it should not.
func (m *memorySync) mirrorReason(now time.Duration) string {
	switch {
	case now < m.mirror:
		return "it is about to restart on its mirror"
	case m.requested(now):
	case m.e.core.Assignment().Spec.Mode == raftstate.Mirror:
		return "its mode is mirror"
	case now < m.e.peer.lag.mirrorUntil:
		return tooSlow
	}
	return ""
}

// replica returns the process that is expected to receive the next epoch.
func (m *memorySync) replica() raftstate.ProcessID {
	if s := m.e.peer.stream; s != nil {
		return s.processID
	}
	return cmp.Or(m.e.core.Entitled(), m.e.peer.dialer.Peer().ProcessID)
}

// decide reports to the state machine whether a mirror is wanted.
func (m *memorySync) decide(now time.Duration) {
	peer := m.e.peer.dialer.Peer()
	desired := primaryfsm.MirrorWanted{Deferred: peer.Unresponsive || peer.ProcessID != m.replica()}
	if peer.Mirrors && peer.ProcessID == m.replica() {
		m.capable = peer.ProcessID
	}
	if r := m.replica(); r.IsZero() || r == m.capable {
		desired.Why = m.mirrorReason(now)
	}
	if desired.On = desired.Why != ""; desired != m.desired && m.e.begun {
		m.desired = desired
		m.e.step(desired)
	}
}

// tick is called once per Engine tick.
func (m *memorySync) tick(now time.Duration) {
	m.decide(now)
	if m.e.core.Mirrored() && m.complete() && len(m.e.peer.unacked.epochs) == 0 {
		m.e.epochs.End() // ProtectMemory names an epoch, and an idle guest ends none
		m.e.kick()
	}
}

// reconcile starts or stops memory replication as needed. It runs after each step of the state machine.
func (m *memorySync) reconcile() {
	s := m.e.peer.stream
	switch {
	case !m.off && !m.e.core.NeedsMemory():
		if m.stop(); s != nil && s.sync != nil {
			s.fail(errors.New("the synchronization restarts without the guest's memory"))
		}
		m.e.epochs.End() // the replica frees its memory with the next epoch
	case !m.copyDue():
		return
	}
	m.wake()
}

func (m *memorySync) wake() {
	if s := m.e.peer.stream; s != nil {
		select {
		case s.memoryWork <- struct{}{}:
		default:
		}
	}
}

// copyDue reports whether to start a memory copy. It is false during a page repair: the copy would stop at that page or
// send wrong content, and the repair does not mark the page dirty.
func (m *memorySync) copyDue() bool {
	e := m.e
	return m.off && !m.discard && e.core.Mirrored() && e.core.NeedsMemory() && !e.ending && !m.repairing()
}

func (m *memorySync) repairing() bool { return m.e.core.FetchesPages() || m.e.repairs.pages.Busy() }

// staged reports whether the replica becomes a mirror before it gets the memory. Before level 4: it might not.
func (m *memorySync) staged() bool {
	peer := m.e.peer.dialer.Peer()
	return peer.Staged && peer.ProcessID == m.replica()
}

// pauseless reports whether the current epoch ends without a capture.
func (m *memorySync) pauseless() bool {
	return m.off || m.copy != nil && !(m.copy.harvestDue && m.copy.active())
}

// stop ends the replication of memory, and a copy in progress.
func (m *memorySync) stop() {
	if m.copy != nil {
		m.copy.sync.End()
	}
	m.off, m.copy = true, nil
}

// captured ends the memory copy if this capture completes it. It starts one if the guest dirtied more than fits in an
// epoch while there was no stream.
func (m *memorySync) captured(s *stream, capture *vmm.Capture) {
	switch c := m.copy; {
	case c != nil && c.harvested(capture):
		if c.sync.End(); c.rounds.Throttle > 0 {
			m.e.epochs.ExpectBurst(m.e.cfg.Now())
		}
		m.copy = nil
	case m.complete() && capture.Partial && s.sync == nil && m.staged() && !m.repairing() && !m.e.epochs.Resending():
		m.copy = newMemoryCopy(m.e, true)
		m.wake()
	}
}

// pagesLost restarts a copy whose pages are damaged on the replica.
func (m *memorySync) pagesLost() {
	if !m.complete() {
		m.stop()
		m.discard = true
	}
}

// run does the slow work, switching dirty logging and copying memory, until the stream ends. The caller must not hold
// e.mu.
func (m *memorySync) run(s *stream) {
	for {
		m.e.peer.stopUnneededLogging()
		c, err := m.startCopy()
		if c != nil {
			err = c.run(s)
		}
		if err != nil {
			m.copyFailed(s, err)
		}
		select {
		case <-s.memoryWork:
		case <-s.closed:
			return
		}
	}
}

// copyFailed abandons the copy. If the cause is an unreadable page, the guest stays mirrored, and copyFailed blocks
// until the page has been replaced. The caller must not hold e.mu.
func (m *memorySync) copyFailed(s *stream, err error) {
	m.e.mu.Lock()
	m.stop()
	m.e.epochs.End()
	m.e.mu.Unlock()
	bad := (*initialsync.UnreadablePage)(nil)
	repairer, ok := m.e.cfg.Machine.(pageRepairer)
	if !ok || !errors.As(err, &bad) {
		m.e.peer.syncFailed(s, err)
		return
	}
	repairer.FoundDamaged(bad.Page)
	m.e.peer.stopUnneededLogging()
	for repairer.StillDamaged(bad.Page) {
		select {
		case <-time.After(time.Second):
		case <-s.closed:
			return
		}
	}
}

// startCopy returns the copy in progress, a new one, or nil if none is due. The caller must not hold e.mu.
func (m *memorySync) startCopy() (*memoryCopy, error) {
	e := m.e
	e.mu.Lock()
	e.awaitCapture()
	c, due := m.copy, m.copyDue()
	e.mu.Unlock()
	if !due {
		return c, nil
	}
	if err := e.cfg.Machine.Rewatch(); err != nil {
		return nil, fmt.Errorf("start dirty logging: %w", err)
	}
	e.peer.preallocate()
	c = newMemoryCopy(e, false)
	e.log.Info("copying the guest's memory to the mirror", zap.Int("used_pages", c.used))
	e.mu.Lock()
	defer e.unlock()
	if e.peer.logging = true; !m.copyDue() { // the state may have changed while e.mu was released
		m.wake()
		return nil, nil
	}
	m.off, m.copy = false, c
	e.deferred = append(e.deferred, e.cfg.Host.Changed)
	return c, nil
}

func (m *memorySync) facts(now time.Duration) (all []ipc.Fact) {
	s, peer := m.e.peer.live(), m.e.peer.dialer.Peer()
	if s == nil {
		return nil
	}
	switch why := m.mirrorReason(now); {
	case why != "" && s.processID == peer.ProcessID && peer.Address != "" && !peer.Mirrors:
		all = append(all, ipc.Fact{Kind: ipc.FactNoMirror, Host: s.processID.Host})
	case why == tooSlow:
		all = append(all, ipc.Fact{Kind: ipc.FactFallback, Host: s.processID.Host, Text: why, Until: ipc.At(time.Now().Add(m.e.peer.lag.mirrorUntil - now))})
	}
	if m.e.core.Mirrored() && m.e.core.NeedsMemory() {
		all = append(all, ipc.Fact{Kind: ipc.FactMemoryCopy, Host: s.processID.Host})
	}
	if now < m.restart {
		all = append(all, ipc.Fact{Kind: ipc.FactRestart, Host: s.processID.Host})
	}
	if m.e.core.Mirrored() && m.requested(now) && now >= m.mirror {
		all = append(all, ipc.Fact{Kind: ipc.FactSwitchover, Host: s.processID.Host})
	}
	return all
}
