package vmm

import (
	"sync/atomic"
	"testing"
)

// The guest increments a counter without any exit.
func TestNotifyBusy(t *testing.T) {
	const counter = guestData + 32
	m := newMachine(t, Config{})
	load(t, m, newAsm().eax(counter).raw(0xff, 0x00, 0xeb, 0xfc).bytes(), nil) // 1: inc dword [rax]; jmp 1b
	start(t, m)
	count := func() (n [4]byte) {
		if err := m.RAM().Read(counter, n[:]); err != nil {
			t.Error(err)
		}
		return n
	}
	var calls atomic.Int32
	m.NotifyBusy(func() {
		before := count()
		for range 1000 {
			if count() != before {
				t.Error("the guest runs during the call")
				break
			}
		}
		if calls.Add(1) == 10 {
			m.NotifyBusy(nil)
		}
	})
	eventually(t, "a busy vCPU calls repeatedly", func() bool { return calls.Load() >= 10 })
	ran, before := m.CPUTime(), count()
	eventually(t, "the guest has run for many more slices", func() bool { return m.CPUTime() > ran+20*BusySlice && count() != before })
	if n := calls.Load(); n != 10 {
		t.Errorf("%d calls after the cancellation", n-10)
	}
}

func TestALargeCaptureGrowsOnce(t *testing.T) {
	for _, c := range []struct{ expectedPages, pages, want int }{{0, 80, 100}, {1000, 400, 500}, {1000, 501, 1000}, {1000, 1000, 1000}, {1000, 1200, 1500}} {
		if got := (&Capture{ExpectedPages: c.expectedPages}).capacityFor(c.pages); got != c.want {
			t.Errorf("%+v: capacity for %d pages", c, got)
		}
	}
}
