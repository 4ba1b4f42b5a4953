package observer

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/health"
)

// Disk writes fail for a while, and the guest changes meanwhile. The resulting state is reported although it does not
// change again.
func TestADiskThatFails(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	m := s.members["a"]
	whole := m.c.store.f
	broken, err := os.Open(whole.Name()) // only to read
	if err != nil {
		t.Fatal(err)
	}
	defer broken.Close()
	m.c.store.f, m.fails = broken, true
	s.becomes(health.Unprotected)
	s.pass(10)
	s.wants("a", "0-10 protected")
	m.c.store.f, m.fails = whole, false
	s.pass(10)
	s.wants("a", "0-10 protected, 10-21 unknown, 21-30 unprotected host-silent")
}

// The disk hangs until nothing more can wait for it.
func TestADiskThatHangs(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	c := s.members["a"].c
	for range maxQueuedBatches {
		c.queue <- batch{batchID: batchID{c.number, s.now}}
	}
	s.becomes(health.Unprotected)
	for range 10 {
		c.sample(t.Context(), false)
		s.now = s.now.Add(time.Minute)
	}
	s.wants("a", "0-10 protected")
	for len(c.queue) > 0 {
		if err := c.put(<-c.queue, &s.members["a"].begun); err != nil {
			t.Fatal(err)
		}
	}
	s.pass(10)
	s.wants("a", "0-10 protected, 10-20 unknown, 20-30 unprotected host-silent")
}

// The month has had more changes than are kept. Whichever member is asked, the last state that was written does not
// continue indefinitely, until a new month begins.
func TestAFullMonth(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	m := s.members["a"]
	line := append(bytes.Repeat([]byte("x"), 1<<16), '\n')
	if err := m.c.store.append(bytes.Repeat(line, (maxSegmentBytes-int(m.c.store.size))/len(line))); err != nil {
		t.Fatal(err)
	}
	if err := m.c.store.append(append(bytes.Repeat([]byte("x"), maxSegmentBytes-int(m.c.store.size)-1), '\n')); err != nil {
		t.Fatal(err)
	}
	m.fails = true
	s.becomes(health.Unprotected)
	s.pass(5)
	s.wants("a", "0-10 protected")
	s.begin("a")
	s.pass(5)
	s.wants("a", "0-10 protected")
	s.now, m.fails = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), false
	s.members["a"].on = s.now.Add(-time.Hour)
	s.begin("a")
	s.pass(5)
	from := s.now.Add(-5 * time.Minute)
	h, err := m.c.History(t.Context(), from, s.now, "ehr")
	if err != nil {
		t.Fatal(err)
	}
	if all := h.Of("ehr", from, s.now); len(all) != 1 || all[0].State != "unprotected" {
		t.Errorf("in the new month: %+v", all)
	}
}

// A host boots with its clock a month ahead, and corrects it shortly after. That corrupts neither this month's report
// nor the next one's.
func TestAClockThatWasAhead(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	m := s.members["a"]
	set := func(by time.Duration) { s.now, m.on = s.now.Add(by), m.on.Add(by) }
	ahead := 31 * 24 * time.Hour
	set(ahead)
	s.begin("a")
	s.pass(5)
	set(-ahead)
	s.pass(5)
	s.becomes(health.Unprotected)
	s.pass(10)
	want := "0-20 protected, 20-30 unprotected host-silent"
	s.wants("a", want)
	s.begin("a")
	s.becomes(health.Protected)
	s.pass(10)
	s.wants("a", want+", 30-40 protected")
	m.c.lastHeartbeat = 0
	s.now = time.Date(2026, 12, 31, 23, 59, 0, 0, time.UTC)
	s.pass(10)
	for month, unprotected := range map[string]int64{"2026-12": 600, "2027-01": 0} {
		from, to, _ := availability.Month(month, s.now)
		h, err := m.c.History(t.Context(), from, to, "ehr")
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := h.In("ehr", month, from, to, availability.Objective{}); c.UnprotectedSeconds != unprotected || c.UnknownSeconds > 0 || c.ProtectedSeconds == 0 {
			t.Errorf("%+v", c)
		}
	}
}
