package vmm

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// recoveryEpochs is how long after a burst captures may be larger than usual.
const recoveryEpochs = 64

// After a burst of scattered writes has made many pages hot, captures soon have only what the guest writes. KVM then
// reports the next write to each of those pages.
func TestCapturesRecoverFromABurst(t *testing.T) {
	eachLog(t, func(t *testing.T) {
		t.Run("small pages", func(t *testing.T) { capturesRecoverFromABurst(t, false) })
		t.Run("huge pages", func(t *testing.T) { capturesRecoverFromABurst(t, true) })
	})
}

func capturesRecoverFromABurst(t *testing.T, huge bool) {
	const first, burst = guestHeap / memory.PageSize, 8192
	c, done := NewCapture(2*burst), make(chan error)
	m := newMachine(t, Config{MemoryBytes: 128 << 20, HotPages: burst, HugePages: huge, OnPause: func(p *Pause) bool { done <- p.Capture(c); return true }})
	if huge {
		populateHuge(t, m)
	}
	load(t, m, writeList(), nil)
	if err := m.ForgetDirty(); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	w := &writer{m: m}
	// epoch returns the captured pages of the heap.
	epoch := func() []uint32 {
		w.write(t)
		m.RequestPause()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		at, _ := slices.BinarySearch(c.Pages, first)
		return c.Pages[at:]
	}
	var scattered []int
	for i := range burst {
		scattered = append(scattered, first+2*i)
	}
	w.list(t, scattered)
	for range 2 * hotAfter {
		epoch()
	}
	w.list(t, scattered[:1])
	if n := len(epoch()); n < burst/2 {
		t.Fatalf("%d of %d pages are hot", n, burst)
	}
	epochs := 1
	for ; len(epoch()) > 1 && epochs < 100*recoveryEpochs; epochs++ {
	}
	t.Logf("captures are back to their usual size after %d epochs", epochs)
	if epochs > recoveryEpochs {
		t.Errorf("want at most %d epochs", recoveryEpochs)
	}
	w.list(t, scattered)
	if n := len(epoch()); n != burst {
		t.Errorf("%d pages were written again, and %d are captured", burst, n)
	}
}

// The same on the model of KVM, with as many hot pages as rings allow.
func TestRingsRecoverFromABurst(t *testing.T) {
	const burst = 48 << 10
	m, log, _ := newLoggedMachine(t, 1<<30, 4)
	log.capacity, m.dirty.kvm.hot().maxPages = burst, burst
	if err := m.ForgetDirty(); err != nil {
		t.Fatal(err)
	}
	c := NewCapture(1)
	c.Differ = changed{}
	epoch := func(pages int) int {
		for i := range pages {
			log.write(5*i, false)
		}
		if err := pauseOf(m).Capture(c); err != nil {
			t.Fatal(err)
		}
		return len(c.Dirty)
	}
	for range 2 * hotAfter {
		epoch(burst)
	}
	if n := epoch(1); n < burst/2 {
		t.Fatalf("%d of %d pages are hot", n, burst)
	}
	epochs := 1
	for ; epoch(1) > 1 && epochs < 100*recoveryEpochs; epochs++ {
	}
	t.Logf("captures are back to their usual size after %d epochs", epochs)
	if epochs > recoveryEpochs || log.unmapped > 0 {
		t.Errorf("%d calls of unmap; want none, and at most %d epochs", log.unmapped, recoveryEpochs)
	}
	if n := epoch(burst); n != burst {
		t.Errorf("%d pages were written again, and %d are captured", burst, n)
	}
}

// changed is a Differ for a guest that is never idle. It takes all pages without reading them.
type changed struct{}

func (changed) Begin(int)                         {}
func (changed) Changed() int                      { return 1 }
func (changed) Diff(int, []byte, []uint32) uint64 { return 0 }
