package vmm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const (
	// BusySlice is the CPU time that one of few vCPUs uses between two calls of the NotifyBusy callback.
	BusySlice = 4 * time.Millisecond
	// busyRound is the time in which each of many vCPUs calls it once. That also wakes those that are halted.
	busyRound = 2 * BusySlice
)

// busyWatch makes the kernel interrupt each vCPU regularly, which needs no other thread.
//
// With few vCPUs the timers count CPU time, which costs nothing while a vCPU is halted. But the kernel checks them only on
// ticks, and many vCPUs could all use up a slice before the first call. So the timers of many count real time, and take
// turns: together the vCPUs then run for about two slices between two calls.
type busyWatch struct {
	notify atomic.Pointer[func()]

	mu       sync.Mutex // taken after all other locks
	timers   []kickTimer
	interval time.Duration
}

// NotifyBusy makes each vCPU exit the guest and call fn regularly while it is busy, and maybe at other times. fn
// runs with no lock held and must not wait for a pause. It replaces any earlier fn, and nil cancels; a call in progress
// is not interrupted. The caller may hold any lock.
func (m *Machine) NotifyBusy(fn func()) {
	w := &m.busyWatch
	w.mu.Lock()
	defer w.mu.Unlock()
	if fn == nil {
		w.notify.Store(nil)
	} else {
		w.notify.Store(&fn)
	}
	w.setTimers()
}

// setTimers starts or stops all timers. The caller holds w.mu.
func (w *busyWatch) setTimers() {
	interval := w.interval
	if w.notify.Load() == nil {
		interval = 0
	}
	for i, t := range w.timers {
		t.set(interval*time.Duration(i+1)/time.Duration(len(w.timers)), interval)
	}
}

// manyVCPUs reports whether the vCPUs together can write too much in one BusySlice.
func (m *Machine) manyVCPUs() bool { return m.cfg.CPUs > 4 }

// add creates a timer for the calling vCPU thread. remove deletes it.
func (w *busyWatch) add(log *zap.Logger, many bool) (remove func()) {
	clock, interval := unix.CLOCK_THREAD_CPUTIME_ID, BusySlice
	if many {
		clock, interval = unix.CLOCK_MONOTONIC, busyRound
	}
	t, err := newKickTimer(clock)
	if err != nil {
		log.Warn("a vCPU has no CPU timer, so a burst of memory writes can make a checkpoint larger; raise RLIMIT_SIGPENDING", zap.Error(err))
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timers, w.interval = append(w.timers, t), interval
	w.setTimers()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timers = slices.DeleteFunc(w.timers, func(other kickTimer) bool { return other == t })
		t.close()
	}
}

func (w *busyWatch) call() {
	if fn := w.notify.Load(); fn != nil {
		(*fn)()
	}
}
