package vmm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// eachRecord runs a test with bitmaps and with lists, on a machine with 1 GiB: KVM is asked more than once for what is far apart.
func eachRecord(t *testing.T, test func(t *testing.T, m *Machine, log *fakeLog)) {
	for _, rings := range []int{0, 2} {
		t.Run(fmt.Sprintf("%d lists", rings), func(t *testing.T) {
			m, log, _ := newLoggedMachine(t, 1<<30, rings)
			test(t, m, log)
		})
	}
}

func takenPages(t *testing.T, m *Machine) []uint32 {
	t.Helper()
	c := NewCapture(16)
	if err := pauseOf(m).Capture(c); err != nil {
		t.Fatal(err)
	}
	return c.Pages
}

// Before a page is repaired with a copy from elsewhere, the caller asks whether it was written. If that is unknown, it
// counts as written.
func TestWhatCountsAsWritten(t *testing.T) {
	eachRecord(t, func(t *testing.T, m *Machine, log *fakeLog) {
		dirty := func(page int, want bool) {
			t.Helper()
			if is, err := m.PageDirty(page); err != nil || is != want {
				t.Errorf("page %d was written: %v, %v, want %v", page, is, err, want)
			}
		}
		if err := errors.Join(m.Rewatch(), m.Watch(6400)); err != nil {
			t.Fatal(err)
		}
		dirty(10, false)
		dirty(6400, true) // not watched yet
		if err := m.Watch(m.ram.Pages()); err != nil {
			t.Fatal(err)
		}
		dirty(6400, false)

		// The capture that has a page fails when KVM watches that page again, and has not come to all others.
		far := m.ram.Pages() - 1
		log.write(10, false)
		log.write(far, false)
		if log.rings == nil {
			log.after = func() { log.fail, log.after = errors.New("not now"), nil }
		} else {
			log.fail = errors.New("not now")
		}
		if err := pauseOf(m).Capture(NewCapture(16)); err == nil {
			t.Fatal("the capture has not failed")
		}
		dirty(10, true)
		dirty(far, true)
		if got := takenPages(t, m); !slices.Equal(got, []uint32{10, uint32(far)}) {
			t.Errorf("the next capture has the pages %v", got)
		}
		dirty(10, false)
	})
}

// A record that begins empty has nothing of before, and all of after: also where a synchronization was broken off that had only
// come to some pages.
func TestAnEmptyRecord(t *testing.T) {
	eachRecord(t, func(t *testing.T, m *Machine, log *fakeLog) {
		if err := errors.Join(m.Rewatch(), m.Watch(6400)); err != nil {
			t.Fatal(err)
		}
		log.write(20, false)
		if err := m.ram.Write(30*memory.PageSize, []byte{1}); err != nil {
			t.Fatal(err)
		}
		if err := m.ForgetDirty(); err != nil {
			t.Fatal(err)
		}
		far := m.ram.Pages() - 1
		log.write(40, false)
		log.write(far, false)
		if got := takenPages(t, m); !slices.Equal(got, []uint32{40, uint32(far)}) {
			t.Errorf("captured: %v", got)
		}
	})
}

// The VMM has discarded a page, and the guest has written to it before KVM watched it. A copy of the page then has what
// the guest wrote, so no later capture may report it as empty.
func TestDiscardedBeforeItWasWatched(t *testing.T) {
	eachRecord(t, func(t *testing.T, m *Machine, log *fakeLog) {
		if err := errors.Join(m.Rewatch(), m.ram.DiscardPages(50, 1)); err != nil {
			t.Fatal(err)
		}
		log.write(50, false)
		m.ram.Page(50)[0] = 1
		if err := m.Watch(m.ram.Pages()); err != nil {
			t.Fatal(err)
		}
		c := NewCapture(16)
		if err := pauseOf(m).Capture(c); err != nil {
			t.Fatal(err)
		}
		if len(c.Zero) > 0 {
			t.Errorf("the capture reports pages %v as empty", c.Zero)
		}
	})
}
