package vmm

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// event is a counter whose next change can be awaited, for goroutines that are locked to their threads. Waiting parks
// the thread itself on a futex, and waking it takes half as long as a goroutine handoff from another thread.
type event struct {
	count    atomic.Uint32
	sleepers atomic.Int32
}

const (
	futexPrivate = 128
	futexWait    = 0 | futexPrivate
	futexWake    = 1 | futexPrivate

	// spinTime is less than it takes to put a thread to sleep and wake it.
	spinTime = 20 * time.Microsecond
	// everyone is an argument of event.signal.
	everyone = math.MaxInt32
)

// await returns at once if the count is no longer seen, and otherwise when a signal wakes this thread. Read seen before
// checking the condition that is awaited. Set spin if the signal is imminent and there are spare CPUs.
func (e *event) await(seen uint32, spin bool) {
	if spin {
		for began := time.Now(); e.count.Load() == seen && time.Since(began) < spinTime; {
		}
	}
	for e.count.Load() == seen {
		e.sleepers.Add(1)
		// The loop's condition handles EAGAIN (the count has changed) and EINTR.
		_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&e.count)), futexWait, uintptr(seen), 0, 0, 0)
		e.sleepers.Add(-1)
	}
}

// signal ends the wait of all threads that spin, and of up to n that sleep.
func (e *event) signal(n int) {
	e.count.Add(1)
	if n > 0 && e.sleepers.Load() > 0 {
		_, _, _ = unix.Syscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&e.count)), futexWake, uintptr(n))
	}
}

// monitor is a mutex with a condition variable.
type monitor struct {
	sync.Mutex
	changed event
}

// wait releases the mutex until the next broadcast; the caller then rechecks its condition.
func (m *monitor) wait() {
	seen := m.changed.count.Load()
	m.Unlock()
	m.changed.await(seen, false)
	m.Lock()
}

// broadcast wakes all waiters. The caller holds the mutex.
func (m *monitor) broadcast() { m.changed.signal(everyone) }
