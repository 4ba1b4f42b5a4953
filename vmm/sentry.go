package vmm

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// sentry is the thread that receives memory errors before the page is accessed. A kernel built with
// CONFIG_MEMORY_FAILURE reports errors found by hardware scrubbing with a SIGBUS of code BUS_MCEERR_AO. It sends the
// signal to the one thread with the early-kill policy, not to the process (find_early_kill_thread in
// mm/memory-failure.c). The sentry blocks the signal and waits for it, so that Go's handler, which would end the
// process, never sees it. The sentry must not access guest memory itself.
type sentry struct {
	notify  func(addr uint64)
	tid     int
	closing atomic.Bool
	ended   chan struct{}
}

// setLateKillPolicy makes all threads of the process, and those that they start, get SIGBUS only when they access a
// damaged page, regardless of vm.memory_failure_early_kill. It stops the world, which is impossible while a vCPU is in
// the guest, so it must run before the first vCPU does.
var setLateKillPolicy = sync.OnceValue(func() error {
	_, _, e := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_MCE_KILL, unix.PR_MCE_KILL_SET, unix.PR_MCE_KILL_LATE)
	if e != 0 && e != syscall.ENOTSUP { // ENOTSUP with cgo, as in race builds: the sysctl then applies
		return fmt.Errorf("set the late kill policy for memory errors: %w", e)
	}
	return nil
})

func startSentry(notify func(addr uint64)) (*sentry, error) {
	if err := setLateKillPolicy(); err != nil {
		return nil, err
	}
	s := &sentry{notify: notify, ended: make(chan struct{})}
	ready := make(chan error)
	go s.run(ready)
	if err := <-ready; err != nil {
		return nil, err
	}
	return s, nil
}

func (s *sentry) run(ready chan<- error) {
	// Never unlocked: the thread ends with this function. The runtime starts no thread from a locked one, so none
	// inherits its policy.
	runtime.LockOSThread()
	defer close(s.ended)
	s.tid = unix.Gettid()
	err := unix.PthreadSigmask(unix.SIG_BLOCK, &vcpuSignals, nil)
	if err == nil {
		err = setKillPolicy(unix.PR_MCE_KILL_EARLY)
	}
	if err != nil {
		err = fmt.Errorf("subscribe to memory errors: %w", err)
	}
	ready <- err
	if err != nil {
		return
	}
	var info siginfo
	for !s.closing.Load() {
		if awaitSignal(&vcpuSignals, &info) && unix.Signal(info.signo) == unix.SIGBUS {
			s.notify(info.addr)
		}
	}
	_ = setKillPolicy(unix.PR_MCE_KILL_LATE) // pending signals are lost; the next access detects the damage
}

// setKillPolicy sets the calling thread's PR_MCE_KILL policy.
func setKillPolicy(when uintptr) error {
	return unix.Prctl(unix.PR_MCE_KILL, unix.PR_MCE_KILL_SET, when, 0, 0)
}

// close ends the thread.
func (s *sentry) close() error {
	s.closing.Store(true)
	// The thread blocks the signal, so it stays pending until the thread waits for it. ESRCH means that the thread has
	// already exited.
	if err := unix.Tgkill(unix.Getpid(), s.tid, kickSignal); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("stop the thread that receives memory errors: %w", err)
	}
	<-s.ended
	return nil
}

// handleEarlyMCE handles a memory error that the sentry has received.
func (m *Machine) handleEarlyMCE(addr uint64) {
	off, ok := offsetIn(m.ram.Bytes(), addr)
	if !ok {
		off, ok = offsetIn(m.ram.ImageBytes(), addr)
	}
	if !ok {
		m.hostFault(fmt.Errorf("memory of the process that holds the guest is damaged, at %#x", addr))
		return
	}
	// Use another thread, because FoundDamaged may read a previously repaired page.
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.FoundDamaged(off / memory.PageSize)
	}()
	<-done
}
