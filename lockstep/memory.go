package lockstep

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/lockstep/core"
	"github.com/pollux-ha/pollux/lockstep/fill"
)

// copyPages is how many copied pages travel in one epoch to a mirror. Output waits behind them: 8 ms at 1 Gbit/s.
const copyPages = 256

// memorySync stops and restarts the replication of the guest's memory, as the core decides. The Engine's mutex guards its fields.
type memorySync struct {
	e        *Engine
	wish     core.MirrorWanted // what the core was told last
	capable  pact.Party        // the last peer that supported mirror mode. The daemon may name no peer for a while
	off      bool              // epochs carry only disk writes
	copy     *fill.Fill        // the copy to a mirror; nil: none is in progress
	lastCopy pact.Epoch        // the newest epoch with pages of that copy
	lease    time.Duration     // when the daemon's request for the memory expires
	restart  time.Duration     // the same for its request to keep the guest mirrored
}

// requested reports that the daemon wants the memory on the replica, for a switchover.
func (m *memorySync) requested(now time.Duration) bool { return now < m.lease }

// complete reports that epochs keep the replica's memory complete, or will after the synchronization in progress.
func (m *memorySync) complete() bool { return !m.off && m.copy == nil }

// mirrorReason says why the guest should be mirrored; "": it should not.
func (m *memorySync) mirrorReason(now time.Duration) string {
	switch {
	case now < m.restart:
		return "it is about to restart on its mirror"
	case m.requested(now):
	case m.e.core.Assignment().Spec.Mode == pact.Mirror:
		return "its mode is mirror"
	case now < m.e.twin.slow.mirrorUntil:
		return tooSlow
	}
	return ""
}

// replica is the process that gets the next epoch, as far as is known.
func (m *memorySync) replica() pact.Party {
	if s := m.e.twin.stream; s != nil {
		return s.party
	}
	return cmp.Or(m.e.core.Entitled(), m.e.twin.calls.Peer().Party)
}

// decide tells the core whether a mirror is wanted.
func (m *memorySync) decide(now time.Duration) {
	peer := m.e.twin.calls.Peer()
	wish := core.MirrorWanted{Deferred: peer.Silent || peer.Party != m.replica()}
	if peer.Mirrors && peer.Party == m.replica() {
		m.capable = peer.Party
	}
	if r := m.replica(); r.IsZero() || r == m.capable {
		wish.Why = m.mirrorReason(now)
	}
	if wish.On = wish.Why != ""; wish != m.wish && m.e.begun {
		m.wish = wish
		m.e.step(wish)
	}
}

// tick is called once a pulse.
func (m *memorySync) tick(now time.Duration) {
	m.decide(now)
	if m.e.core.Mirrored() && m.complete() && len(m.e.twin.flight.epochs) == 0 {
		m.e.epochs.End() // ProtectMemory names an epoch, and an idle guest ends none
		m.e.kick()
	}
}

// follow runs after each step of the core.
func (m *memorySync) follow() {
	s := m.e.twin.stream
	switch {
	case !m.off && !m.e.core.NeedsMemory():
		if m.stop(); s != nil && s.fill != nil {
			s.fail(errors.New("the synchronization restarts without the guest's memory"))
		}
		m.e.epochs.End() // the replica frees its memory with the next epoch
	case !m.copyDue():
		return
	}
	if s != nil {
		select {
		case s.memoryWork <- struct{}{}:
		default:
		}
	}
}

// copyDue is false during a page repair: the copy would stop at that page or send wrong content, and the repair does not mark it dirty.
func (m *memorySync) copyDue() bool {
	e := m.e
	return m.off && e.core.Mirrored() && e.core.NeedsMemory() && !e.over && !e.core.FetchesPages() && !e.repairs.pages.Busy()
}

// stop ends the replication of memory, and a copy in progress.
func (m *memorySync) stop() {
	if m.copy != nil {
		m.copy.End()
	}
	m.off, m.copy = true, nil
}

// sealed returns the flags of an epoch that was captured with pages, and ends the copy once it is complete.
func (m *memorySync) sealed(ep *epoch) checkpoint.Flags {
	if m.copy != nil {
		if len(ep.Background) > 0 {
			m.lastCopy = ep.Number
		}
		// A resumed stream resends epochs without their copied pages, so only acknowledged ones count.
		if m.copy.Captured(ep.Pages, ep.Zero) && !ep.capture.Left && m.e.core.Acked() >= m.lastCopy {
			m.copy.End()
			m.copy = nil
		}
	}
	if m.complete() {
		return 0
	}
	return checkpoint.FlagMemoryCopy
}

// run does the slow parts for as long as a stream lasts: it switches dirty logging, and copies. The mutex is not held.
func (m *memorySync) run(s *stream) {
	debug.SetPanicOnFault(true) // an unreadable page must not end the process
	for {
		m.e.twin.relaxLogging()
		f, err := m.startCopy()
		if f != nil {
			err = m.copyAll(s, f)
		}
		bad := (*fill.UnreadablePage)(nil)
		if machine, ok := m.e.cfg.Machine.(mender); ok && errors.As(err, &bad) {
			machine.FoundDamaged(bad.Page) // the stream stays, so that the mirror can take over
		} else if err != nil {
			m.e.twin.fillFailed(s, err)
		}
		select {
		case <-s.memoryWork:
		case <-s.closed:
			return
		}
	}
}

// startCopy returns nil if no copy is due. The mutex is not held.
func (m *memorySync) startCopy() (*fill.Fill, error) {
	e := m.e
	e.mu.Lock()
	e.awaitCapture()
	due := m.copyDue()
	e.mu.Unlock()
	if !due {
		return nil, nil
	}
	if err := e.cfg.Machine.Rewatch(); err != nil {
		return nil, fmt.Errorf("start dirty logging: %w", err)
	}
	e.twin.provide()
	f := fill.New(fill.Config{Machine: e.cfg.Machine, Pages: min(e.cfg.FillPages, copyPages), Now: e.cfg.Now})
	e.log.Info("copying the guest's memory to the mirror", zap.Uint64("bytes", e.cfg.Machine.RAM().Size()))
	e.mu.Lock()
	defer e.unlock()
	e.twin.logging, m.off, m.copy = true, false, f
	m.follow() // the core may have changed its mind
	e.later = append(e.later, e.cfg.Host.Changed)
	return f, nil
}

// copyAll returns when the copy is complete or given up, or the stream has ended. The mutex is not held.
func (m *memorySync) copyAll(s *stream, f *fill.Fill) error {
	var buf []byte
	courtesy := m.e.twin.newCourtesy()
	for !f.Over() {
		copied, err := f.Copy(&buf)
		if err != nil {
			return err
		}
		courtesy.GiveWay()
		if f.Due() {
			m.e.mu.Lock()
			m.e.kick()
			m.e.mu.Unlock()
		}
		if copied {
			f.Poke()
		}
		select {
		case <-f.Wake():
		case <-s.closed:
			return nil
		}
	}
	return nil
}

// source is what copies pages in the background for a stream; nil: nothing does.
func (m *memorySync) source(s *stream) *fill.Fill { return cmp.Or(s.fill, m.copy) }

func (m *memorySync) facts(now time.Duration) (all []link.Fact) {
	s, peer := m.e.twin.live(), m.e.twin.calls.Peer()
	if s == nil {
		return nil
	}
	switch why := m.mirrorReason(now); {
	case why != "" && s.party == peer.Party && peer.Address != "" && !peer.Mirrors:
		all = append(all, link.Fact{Kind: link.FactNoMirror, Host: s.party.Host})
	case why == tooSlow:
		all = append(all, link.Fact{Kind: link.FactFallback, Host: s.party.Host, Text: why, Until: link.At(time.Now().Add(m.e.twin.slow.mirrorUntil - now))})
	}
	if m.e.core.Mirrored() && m.e.core.NeedsMemory() {
		all = append(all, link.Fact{Kind: link.FactMemoryCopy, Host: s.party.Host})
	}
	if now < m.restart {
		all = append(all, link.Fact{Kind: link.FactRestart, Host: s.party.Host})
	} else if m.e.core.Mirrored() && m.requested(now) {
		all = append(all, link.Fact{Kind: link.FactSwitchover, Host: s.party.Host})
	}
	return all
}
