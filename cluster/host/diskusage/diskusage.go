// Package diskusage measures this host's storage directories and what uses them. One that hangs delays no caller for long.
package diskusage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// Call asks a host for its storage, with the guests that use it.
	Call = "storage"
	// Timeout is how long Measure waits for a file system.
	Timeout = time.Second

	measureInterval = 5 * time.Second
	// maxAge is how long a measurement serves further requests, or 20 times its duration.
	maxAge = time.Second
	// hungAfter is when a measurement that has not ended becomes a problem.
	hungAfter = 20 * time.Second
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config    *config.Config
	Guest     func(name string) (raftstate.Assignment, bool)
	GuestsOf  func(host string) iter.Seq[*raftstate.Assignment]
	Snapshots func() []*snapshotstore.Entry
	// Changed is called when a storage has become usable or unusable, has got another path, or has more replaced disk files.
	Changed func()
}

// Watch caches the last measurements.
type Watch struct {
	p      Deps
	mu     sync.Mutex
	probes []*probe
}

type probe struct {
	last       measurement
	began, due time.Time
	running    chan struct{} // closed at the end of the measurement; nil if none is running
	search     search
}

// New returns a Watch that has not measured yet.
func New(p Deps) *Watch {
	w := &Watch{p: p}
	for _, name := range p.Config.StorageNames() {
		w.probes = append(w.probes, &probe{last: w.blank(name)})
	}
	return w
}

// Run measures regularly, in at most a hundredth of the time.
func (w *Watch) Run(ctx context.Context) {
	for pause := time.Duration(0); throttle.Sleep(ctx, pause); {
		began := time.Now()
		w.Measure(ctx)
		pause = min(max(measureInterval, 100*time.Since(began)), hungAfter)
	}
}

// Measure returns all storage, the default first.
func (w *Watch) Measure(ctx context.Context) (all []hostinfo.Storage) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for _, done := range w.begin() {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	for _, m := range w.last() {
		all = append(all, m.Storage)
	}
	return all
}

// begin starts the measurements that are due, and returns those that are worth waiting for.
func (w *Watch) begin() (running []chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.probes {
		if p.running == nil && time.Now().After(p.due) {
			p.running, p.began = make(chan struct{}), time.Now()
			go w.update(p, p.last)
		}
		if p.running != nil && time.Since(p.began) < Timeout {
			running = append(running, p.running)
		}
	}
	return running
}

func (w *Watch) update(p *probe, before measurement) {
	m := w.measure(before.Name).confirmedBy(before)
	// A first measurement counts too: until then, a new drive's volumes were unavailable.
	if m.Name != raftstate.DefaultStorage && (before.Problem != m.Problem || before.ID != m.ID) || len(m.replaced) > len(before.replaced) {
		defer w.p.Changed()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	close(p.running)
	p.last, p.running, p.due = m, nil, time.Now().Add(min(max(maxAge, 20*time.Since(p.began)), measureInterval))
	if m.Name != raftstate.DefaultStorage && m.Problem == "" {
		w.searchIfDue(p)
	}
}

// probe returns the probe of a configured storage. The caller holds w.mu.
func (w *Watch) probe(name string) *probe {
	return w.probes[slices.IndexFunc(w.probes, func(p *probe) bool { return p.last.Name == name })]
}

// Forget gives up a configured storage: nothing waits for its volumes any more.
func (w *Watch) Forget(name string) error {
	if err := w.p.Config.StorageRegistry().Forget(name); err != nil {
		return err
	}
	w.mu.Lock()
	p := w.probe(name)
	p.last.Forgotten, p.due = true, time.Time{}
	w.mu.Unlock()
	go w.p.Changed() // it may access a storage that hangs
	return nil
}

func (w *Watch) last() (all []measurement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.probes {
		m := p.last
		if m.Problem == "" {
			m.Unowned = p.search.found
		}
		if p.running != nil && time.Since(p.began) > hungAfter {
			m = w.blank(m.Name)
			m.hung, m.Forgotten, m.Problem = true, p.last.Forgotten, fmt.Sprintf("storage %s: %s does not respond: check its drives or its file server", m.Name, m.Path)
		}
		all = append(all, m)
	}
	return all
}

// Summary is the last result of Measure without the guests and volumes. It does not block.
func (w *Watch) Summary() (all []hostinfo.Storage) {
	for _, m := range w.last() {
		m.Guests, m.Unowned.Volumes, m.Deleted = nil, nil, nil
		all = append(all, m.Storage)
	}
	return all
}

// Hung fails for a named storage that does not respond. It does not block.
func (w *Watch) Hung(name string) error {
	for _, m := range w.last()[1:] {
		if m.Name == name && m.hung {
			return errors.New(m.Problem)
		}
	}
	return nil
}

// Replaced reports whether one of a guest's disk files was missing or another copy at the last measurement. It does not
// block.
func (w *Watch) Replaced(guest string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.probes, func(p *probe) bool { return slices.Contains(p.last.replaced, guest) })
}

// DirOn returns a storage directory on a device, or "". It does not block.
func (w *Watch) DirOn(device uint64) string {
	for _, m := range w.last() {
		if m.device == device {
			return m.dir
		}
	}
	return ""
}

// Faults returns a fault for each named storage that can't be used or has unowned volumes, and for each disk that was
// replaced or is on the wrong storage.
func (w *Watch) Faults() (all []alarms.Fault) {
	for _, m := range w.last() {
		if m.Problem != "" && !m.Forgotten && m.Name != raftstate.DefaultStorage {
			all = append(all, alarms.Fault{Code: alarms.StorageUnavailable, Subject: "storage " + m.Name, Text: m.Problem})
		}
		if m.Unowned.Count > 0 {
			all = append(all, unownedFault(m.Storage))
		}
		all = append(all, m.faults...)
	}
	return all
}

// Remeasure makes the next request measure again.
func (w *Watch) Remeasure() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.probes {
		p.due = time.Time{}
	}
}
