package vmm

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// A guest that was paused for long is notified by a flag beside its kvmclock; one that was not is not.
func TestLongPauseIsReported(t *testing.T) {
	const page, flags, stopped = guestHeap, 29, 1 << 1
	stays := make(chan struct{})
	m := newMachine(t, Config{OnPause: func(*Pause) bool { stays <- struct{}{}; return false }})
	load(t, m, countCode, nil)
	if err := setMSR(m.vcpus[0].kvm, cpu.MSRSystemTime, page|1); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest runs", func() bool { return counts(m) })
	notified := func() bool { return m.ram.Bytes()[page+flags]&stopped != 0 }
	for _, long := range []bool{false, true} {
		m.RequestPause()
		<-stays
		eventually(t, "the devices stand still", func() bool {
			m.Lock()
			defer m.Unlock()
			if m.pauseNotifier.since.IsZero() {
				return false
			}
			if m.pauseNotifier.since = time.Now().Add(time.Hour); long { // so that a busy machine makes no short one long
				m.pauseNotifier.since = time.Now().Add(-time.Hour)
			}
			return true
		})
		at := m.peek(guestData)
		eventually(t, "the guest goes on", func() bool { m.Resume(); return m.peek(guestData) > at })
		if notified() != long {
			t.Errorf("after a long pause %t: notified %t", long, notified())
		}
	}
}
