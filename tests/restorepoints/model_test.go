package restorepoints

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/console"
)

const (
	keys  = 8
	clock = "15:04:05.000000"
)

// state holds, for each key, the serial number of the write that set it last. Serial numbers are not reused after a restore.
type state [keys]int

func value(serial int) string { return strings.Repeat(strconv.Itoa(serial)+" ", 1+serial*37%200) }

func (s *state) set(key, text string) error {
	first, _, _ := strings.Cut(text, " ")
	serial, err := strconv.Atoi(first)
	if err != nil || serial < 1 || text != value(serial) || key != strconv.Itoa(serial%keys) {
		return fmt.Errorf("key %q has a value that was never written: %.40q", key, text)
	}
	s[serial%keys] = serial
	return nil
}

// event is a write, a read or a restore. Events don't overlap.
type event struct {
	results []state // what the guest may hold after it
	restore bool
	began   time.Time
	acked   time.Time // zero: it may or may not have happened
}

// layout is the minimum size of each disk from a time on.
type layout struct {
	since time.Time
	sizes []uint64
}

// model is everything that was reported to clients and operators about the guest's disks.
type model struct {
	mu      sync.Mutex
	events  []*event
	layouts []layout
}

func (m *model) begin(e event) *event {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.began = time.Now()
	m.events = append(m.events, &e)
	return &e
}

func (m *model) ack(e *event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.acked.IsZero() {
		e.acked = time.Now()
	}
}

// discard removes an event that is known not to have happened.
func (m *model) discard(e *event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = slices.DeleteFunc(m.events, func(other *event) bool { return other == e })
}

// allowed lists the states that include every write acknowledged before a time, oldest first. The list ends with the timeline:
// at a restore that began later or, for the disks that a restore replaced, at that restore.
func (m *model) allowed(at time.Time, replaced bool) (states []state) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.events {
		if !e.acked.IsZero() && e.acked.Before(at) {
			states = states[:0]
		} else if e.restore && (replaced || e.began.After(at)) {
			break
		}
		states = append(states, e.results...)
	}
	return states
}

func (m *model) checkState(got state, at time.Time, replaced bool) error {
	if want := m.allowed(at, replaced); !slices.Contains(want, got) {
		return fmt.Errorf("it holds writes %v, but %v were acknowledged before %s", got, want[:min(1, len(want))], at.Local().Format(clock))
	}
	return nil
}

// resumed lists what a guest may hold when it resumes from a memory snapshot: that can include one write that is not on disk yet.
func (m *model) resumed(disk state, at time.Time) []state {
	states := slices.Compact(m.allowed(at, false))
	i := slices.Index(states, disk)
	return states[i:min(i+2, len(states))]
}

// diskSizes leaves out disks that are about to be removed.
func diskSizes(g *console.Guest) []uint64 {
	return g.Spec.DiskBytes()[:len(g.Spec.Disks)-len(g.Assignment.Waiting.RemoveDisks)]
}

func (m *model) setSizes(sizes []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.layouts = append(m.layouts, layout{time.Now(), sizes})
}

func (m *model) checkSizes(got []uint64, at time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var want layout
	for _, l := range m.layouts {
		if l.since.Before(at) {
			want = l
		}
	}
	for i, size := range want.sizes {
		if i >= len(got) || got[i] < size {
			return fmt.Errorf("its disk sizes are %v as of %s, but %v were acknowledged at %s", got, at.Local().Format(clock), want.sizes, want.since.Format(clock))
		}
	}
	return nil
}

func (m *model) check(got content, at time.Time, replaced bool) error {
	return errors.Join(m.checkState(got.state, at, replaced), m.checkSizes(got.sizes, at))
}
