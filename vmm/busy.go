package vmm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// BusySlice is the CPU time that a vCPU uses between two calls of the NotifyBusy callback. The kernel checks CPU timers
// only on ticks, so it is rounded up to a tick.
const BusySlice = 4 * time.Millisecond

// busyWatch makes the kernel interrupt a vCPU that has used up BusySlice. This needs no other thread, and costs nothing
// while the vCPU is halted.
type busyWatch struct {
	notify atomic.Pointer[func()]

	mu     sync.Mutex // taken after all other locks
	timers []cpuTimer
}

// NotifyBusy makes each vCPU exit the guest and call fn whenever it has run for BusySlice, and sometimes earlier. fn
// runs with no lock held and must not wait for a pause. It replaces any earlier fn, and nil cancels; a call in progress
// is not interrupted. The caller may hold any lock.
func (m *Machine) NotifyBusy(fn func()) {
	w := &m.busyWatch
	w.mu.Lock()
	defer w.mu.Unlock()
	notify, interval := &fn, BusySlice
	if fn == nil {
		notify, interval = nil, 0
	}
	w.notify.Store(notify)
	for _, t := range w.timers {
		t.set(interval)
	}
}

// add creates a timer for the calling vCPU thread. remove deletes it.
func (w *busyWatch) add(log *zap.Logger) (remove func()) {
	t, err := newCPUTimer()
	if err != nil {
		log.Warn("a vCPU has no CPU timer, so a burst of memory writes can make a checkpoint larger; raise RLIMIT_SIGPENDING", zap.Error(err))
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timers = append(w.timers, t); w.notify.Load() != nil {
		t.set(BusySlice)
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timers = slices.DeleteFunc(w.timers, func(other cpuTimer) bool { return other == t })
		t.close()
	}
}

func (w *busyWatch) call() {
	if fn := w.notify.Load(); fn != nil {
		(*fn)()
	}
}
