package vmm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// BusySlice is the CPU time of a vCPU between two calls of the function of NotifyBusy. The kernel checks CPU timers at its ticks, and
// so rounds this up to a tick.
const BusySlice = 4 * time.Millisecond

// busyWatch has the kernel interrupt a vCPU that has used up BusySlice. That needs no other thread, and costs nothing while it is halted.
type busyWatch struct {
	notify atomic.Pointer[func()]

	mu     sync.Mutex // taken after all other locks
	timers []cpuTimer
}

// NotifyBusy has each vCPU leave the guest and call fn whenever it has run for BusySlice, and sometimes earlier. No lock is held, and fn
// must not wait for a pause. It replaces an earlier fn, and nil cancels; a call that has begun goes on. The caller may hold any lock.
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

// add gives the calling vCPU thread its timer, until remove is called.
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
