package vmm

import (
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// A page that the guest reads for the first time does not count as written where it was mapped before; one that it writes does.
func TestReadingIsNotWriting(t *testing.T) { eachLog(t, readingIsNotWriting) }

func readingIsNotWriting(t *testing.T) {
	const first, n = guestHeap/memory.PageSize + 100, 500
	c := NewCapture(4096)
	done := make(chan error)
	m := newMachine(t, Config{OnPause: func(p *Pause) bool { done <- p.Capture(c); return true }})
	for p := range n { // the host has memory for them
		if err := m.RAM().Write(uint64(first+p)*memory.PageSize, []byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	steps := 0
	for at := 0; at < m.RAM().Pages(); steps++ {
		next, err := m.Prefault(at)
		if errors.Is(err, errors.ErrUnsupported) {
			t.Skipf("needs Linux 6.12: %v", err)
		}
		if err != nil || next <= at {
			t.Fatalf("map from page %d: to %d, %v", at, next, err)
		}
		at = next
	}
	reads := writeList()
	for i := range reads { // inc qword [rdi] becomes mov rax,[rdi]
		if i+2 < len(reads) && reads[i] == 0x48 && reads[i+1] == 0xff && reads[i+2] == 0x07 {
			reads[i+1] = 0x8b
		}
	}
	load(t, m, reads, nil)
	if err := m.ForgetDirty(); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	if _, err := m.Prefault(0); !errors.Is(err, ErrRunning) {
		t.Errorf("map the memory of a running guest: %v", err)
	}
	w := &writer{m: m}
	var all []int
	for p := range n {
		all = append(all, first+p)
	}
	w.list(t, all)
	hits := func() (hits int) {
		t.Helper()
		w.write(t)
		m.RequestPause()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		for _, p := range c.Pages {
			if int(p) >= first && int(p) < first+n {
				hits++
			}
		}
		return hits
	}
	if got := hits(); got != 0 {
		t.Errorf("%d of %d pages count as written, and were read", got, n)
	}
	if err := m.RAM().Write(guestCode, writeList()); err != nil { // it writes from now on
		t.Fatal(err)
	}
	if got := hits(); got != n {
		t.Errorf("%d of %d written pages are captured", got, n)
	}
	t.Logf("mapped in %d steps", steps)
}
