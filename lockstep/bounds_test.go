package lockstep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

func (m *fakeMachine) NotifyBusy(fn func()) { m.onBusy.Store(&fn) }

// endSlice is a vCPU at the end of a time slice, and reports whether the engine was watching for that. No time passes.
func (m *fakeMachine) endSlice() (watched bool) {
	synctest.Wait()
	fn := m.onBusy.Load()
	if fn == nil || *fn == nil {
		return false
	}
	(*fn)()
	synctest.Wait()
	return true
}

func TestABusyVCPUEndsAnEpochBeforeTheNextHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		defer b.close()
		if b.m.endSlice() {
			t.Error("the vCPUs of an unprotected guest are interrupted")
		}
		b.protect()
		b.quiet()
		before := b.status().Epochs
		b.m.guest(func() { b.m.writePage(1, 1) })
		if !b.m.endSlice() || b.status().Epochs != before {
			t.Error("want a count, and no epoch for one page")
		}
		b.e.mu.Lock()
		b.e.epochs.DirtyBudget = 2
		b.e.mu.Unlock()
		b.jump(minCountGap)
		b.m.guest(func() {
			for page := range 10 {
				b.m.writePage(page, 2)
			}
		})
		if b.m.endSlice(); b.status().Epochs != before+1 {
			t.Error("an epoch beyond its limit goes on")
		}
		if b.e.Close(); b.m.endSlice() {
			t.Error("the machine still calls a closed engine")
		}
	})
}

// slowCounter is a machine with the bitmaps of a large guest.
type slowCounter struct {
	Machine
	now, spent time.Duration
}

func (m *slowCounter) DirtyCount() (int, error) {
	m.now, m.spent = m.now+2*time.Millisecond, m.spent+2*time.Millisecond
	return 1, nil
}

func TestSlowCountsTakeLittleOfTheVCPUsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		defer b.close()
		m := &slowCounter{Machine: b.m}
		b.e.cfg.Machine, b.e.cfg.Now, b.e.size.on = m, func() time.Duration { return m.now }, true
		for ; m.now < 10*time.Second; m.now += vmm.BusySlice {
			b.e.guestBusy()
		}
		if share := float64(m.spent) / float64(m.now); share < 0.01 || share > 0.025 {
			t.Errorf("counts take %.3f of the time, want about 0.02", share)
		}
	})
}
