package vmm

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// monitor is a mutex with a condition variable, for goroutines that are locked to their threads. Waiting parks the
// thread itself on a futex, and waking it takes half as long as a goroutine handoff from another thread.
type monitor struct {
	sync.Mutex
	word    atomic.Uint32 // changes with every broadcast
	waiters int
}

const (
	futexPrivate = 128
	futexWait    = 0 | futexPrivate
	futexWake    = 1 | futexPrivate

	// spinRounds is about 20 µs, less than it takes to put a thread to sleep and wake it.
	spinRounds = 4000
)

// wait releases the mutex until the next broadcast; the caller then rechecks its condition. Set spin if the broadcast
// is imminent and there are spare CPUs.
func (m *monitor) wait(spin bool) {
	w := m.word.Load()
	m.waiters++
	m.Unlock()
	if spin {
		for i := 0; i < spinRounds && m.word.Load() == w; i++ {
		}
	}
	for m.word.Load() == w {
		// The loop's condition handles EAGAIN (the word has changed) and EINTR.
		_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&m.word)), futexWait, uintptr(w), 0, 0, 0)
	}
	m.Lock()
	m.waiters--
}

// broadcast wakes all waiters. The caller holds the mutex.
func (m *monitor) broadcast() {
	m.word.Add(1)
	if m.waiters > 0 {
		_, _, _ = unix.Syscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&m.word)), futexWake, 1<<30)
	}
}
