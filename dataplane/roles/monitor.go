package roles

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/degradation"
)

// A test write is repeated after testWriteInterval while the primary asks for it, and its result is valid for
// testWriteValidity.
const (
	testWriteInterval = time.Second
	testWriteValidity = 3 * time.Second
)

// probeInterval is how often the disks' file systems are probed.
const probeInterval = 2 * time.Second

// monitor measures this host's CPU and storage, in either role.
type monitor struct {
	cfg *Config

	probing atomic.Bool

	mu        sync.Mutex
	host      degradation.Host
	testBegan time.Duration // 0: no test write is in progress
	testEnded time.Duration
	testTook  [4]time.Duration // newest first. The slowest counts, so recovery from a fault of both hosts moves no guest
}

func (m *monitor) snapshot() degradation.Host {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.host
}

// Impaired implements replica.Monitor.
func (m *monitor) Impaired() bool { return m.snapshot().Impaired(m.cfg.Clock()) }

// Report implements replica.Monitor.
func (m *monitor) Report(testDisk bool) degradation.Report {
	now := m.cfg.Clock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if testDisk && m.testBegan == 0 && now-m.testEnded >= testWriteInterval {
		m.testBegan = now
		go m.testWrite()
	}
	r := m.host.Report(now)
	if now-m.testEnded <= testWriteValidity {
		r.DiskTest = slices.Max(m.testTook[:])
	} else {
		clear(m.testTook[:])
	}
	return r
}

func (m *monitor) testWrite() {
	if m.cfg.Store.TestWrite() != nil {
		return // the store has failed, which ends the process
	}
	now := m.cfg.Clock()
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(m.testTook[1:], m.testTook[:])
	m.testBegan, m.testEnded, m.testTook[0] = 0, now, max(1, now-m.testBegan)
}

// probeStorage starts a probe, unless the last one still hangs.
func (m *monitor) probeStorage() {
	if m.cfg.GuestIO != nil && !m.probing.Swap(true) {
		go func() {
			defer m.probing.Store(false)
			m.cfg.Store.Probe(m.cfg.GuestIO)
		}()
	}
}

func (m *monitor) sampleStorage(period time.Duration) degradation.StorageSample {
	tolerance := m.snapshot().Tolerance()
	own := m.cfg.Store.Sample(period, tolerance)
	if m.cfg.GuestIO != nil {
		if guest := m.cfg.GuestIO.Sample(period, tolerance); guest.Late > own.Late {
			return guest
		}
	}
	return own
}

func (m *monitor) facts() (all []ipc.Fact) {
	h := m.snapshot()
	add := func(l degradation.Level, part, problem string) {
		if l.Degraded() {
			all = append(all, ipc.Fact{Kind: ipc.FactDegraded, Host: m.cfg.Self.Host, Cause: part, Text: "the " + part + " of " + m.cfg.Self.Host + " " + problem})
		}
	}
	add(h.CPU, ipc.PartCPU, "stalls repeatedly")
	add(h.Disk, ipc.PartDisk, "hangs or is much slower than usual")
	add(h.Journal, ipc.PartJournal, "hangs or is much slower than usual")
	return all
}

// watchHealth samples the host until ctx ends, and logs parts that become degraded.
func (r *Roles) watchHealth(ctx context.Context) {
	m, period := &r.monitor, fencing.CheckInterval(r.cfg.Timeouts.Silence, r.cfg.Timeouts.Heartbeat)
	t := fencing.NewTicker(r.cfg.Clock, period, r.cfg.Self.String())
	defer t.Stop()
	var last, used time.Duration
	var logged []ipc.Fact
	for ; ; t.Next() {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now, cpu := r.cfg.Clock(), r.cfg.CPUTime()
		if now == last {
			continue
		}
		s := degradation.Sample{Now: now, Period: period, Delay: max(0, now-t.Due()), CPUTime: cpu - used, Storage: m.sampleStorage(period), Busy: r.side.Busy()}
		if now/probeInterval != last/probeInterval {
			m.probeStorage()
		}
		last, used = now, cpu
		m.mu.Lock()
		m.host.Add(s)
		m.mu.Unlock()
		facts := m.facts()
		for _, f := range facts {
			if !slices.Contains(logged, f) {
				r.degraded(f.Text)
			}
		}
		logged = facts
	}
}

func (r *Roles) degraded(why string) {
	r.cfg.Events.Note(audit.Fault, map[string]any{"what": "degraded", "reason": why})
	r.cfg.Changed("")
}
