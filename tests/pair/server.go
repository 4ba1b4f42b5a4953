package pair

import (
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The load on a guest with hardware: a client that waits for each reply. One request in commitEvery is written and flushed first.
const (
	thinkTime   = 600 * time.Microsecond
	commitEvery = 8
)

// client counts the replies that it gets.
type client struct {
	mu      sync.Mutex
	replies int
	last    time.Time
	longest time.Duration // between two
}

func (c *client) replied() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replies, c.last, c.longest = c.replies+1, time.Now(), max(c.longest, time.Since(c.last))
}

// serve is the guest, whenever this machine runs it.
func (m *machine) serve() {
	for pause := thinkTime; ; {
		select {
		case <-m.over:
			return
		case <-time.After(pause):
		}
		m.p.thawed()
		if pause = thinkTime; !m.request() {
			pause = 10 * time.Millisecond
			continue
		}
		select {
		case <-m.over:
		case <-m.replied:
		case <-time.After(time.Second): // the client sends it again
		}
	}
}

// request handles one, and reports whether the guest has replied.
func (m *machine) request() bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	runs := func() bool { return m.running && !m.staying && m.branch == nil && !m.p.dead() }
	if !runs() || m.p.w.resting.Load() && len(m.now.flight) == 0 {
		return false
	}
	if len(m.now.flight) == 0 && m.now.serial%(commitEvery+1) == 0 {
		m.advance(func(next *guestState) { next.flight = []write{{int(next.serial/7) % usedBlocks, uint32(next.id)}} })
	}
	if now := m.now; len(now.flight) > 0 && (!m.commit(now.flight[0]) || m.now != now || !runs()) {
		return false
	}
	m.advance(func(next *guestState) {
		if len(next.flight) > 0 {
			f := next.flight[0]
			next.flight, next.disk[f.block], next.durable = next.flight[1:], f.value, next
			m.report(f)
		}
		next.ram[1], next.speaks = uint32(next.id), true
		m.write(1, next.ram[1])
	})
	select {
	case <-m.replied: // to an earlier request
	default:
	}
	m.send(m.now)
	return true
}

// commit writes and flushes as a disk's worker does: without the device lock. An error is handled as in package dataplane.
func (m *machine) commit(f write) bool {
	b := make([]byte, blockBytes)
	fillBlock(b, f.value)
	m.landed[f.block] = true
	m.io.Lock()
	m.lock.Unlock()
	_, err := m.watchedDisk.WriteAt(b, blockAt(f.block))
	if err == nil {
		err = m.watchedDisk.Sync()
	}
	m.io.Unlock()
	if a, e := m.p.roles.Applied(); err != nil && e != nil && a.Mode == raftstate.Protected {
		e.Fault(raftstate.CauseDisk, err.Error())
	}
	m.p.thawed()
	m.lock.Lock()
	return err == nil
}

// advance takes the guest to its next state; the lock is held.
func (m *machine) advance(change func(next *guestState)) {
	next := m.p.w.next(m.now)
	next.speaks = false
	change(next)
	m.p.w.keep(next)
	m.arrive(next)
}

// status returns the facts that the process would report to its daemon.
func (p *process) status() *ipc.Status {
	s := &ipc.Status{Facts: p.roles.Facts()}
	if e := p.roles.Engine(); e != nil {
		e.Status(s)
	}
	return s
}

// relieve is the daemon's monitor.Evacuator.
func (h *host) relieve(a raftstate.Assignment, primary *process) {
	here := diagnosis.Condition{Slow: map[string]diagnosis.Reason{guestName: {Why: ipc.Evacuation(primary.status()).Text}}}
	if len(h.evacuation.Plan(h.w.now(), []raftstate.Assignment{a}, here, map[string]diagnosis.Condition{a.Replica.Host: {}})) > 0 {
		h.w.undo.Go(func() {
			primary.thawed()
			primary.switchover()
		})
	}
}
