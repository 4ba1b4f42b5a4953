// Package cpuyield throttles CPU-heavy background work, such as copying a guest's whole memory. On a host without a
// spare CPU it would delay latency-sensitive threads, because a running thread is usually preempted only at the next
// kernel tick, after up to 4 ms. The work is therefore done in short pieces, with sleeps between them while others need
// the CPUs.
package cpuyield

import (
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	checkInterval = 250 * time.Microsecond // minimum work between two checks
	maxSleep      = 5 * time.Millisecond   // of one sleep
	// contentionPeriod is how long the CPUs count as contended after others have waited for a large part of the time.
	// The work then sleeps after every piece, for up to maxContendedSleep, even if that piece delayed no other thread,
	// so that a waking thread gets a CPU soon.
	contentionPeriod  = 50 * time.Millisecond
	maxContendedSleep = 2 * checkInterval // a piece that seems longer was mostly a wait for something else
)

// NoGuests is set by a daemon while its host runs no guest and no replica. Its work then has nothing to yield to.
var NoGuests atomic.Bool

// Others are the threads that take priority.
type Others interface {
	// Waited returns the total time that they were runnable but not running. It never decreases.
	Waited() time.Duration
}

// Worker throttles one goroutine. It sleeps for at most half of the time, so the work completes even if all CPUs are
// always busy.
type Worker struct {
	others Others // nil: never yield
	now    func() time.Duration
	sleep  func(time.Duration)

	lastCheck      time.Duration
	waited         time.Duration // Others.Waited at lastCheck
	contendedUntil time.Duration
}

// New returns a Worker that yields to others, or never if that is nil. now is its clock.
func New(others Others, now func() time.Duration) *Worker {
	return &Worker{others: others, now: now, sleep: nanosleep}
}

// nanosleep sleeps precisely. In an otherwise idle process, the runtime's timers would round the shortest sleep up to a
// millisecond.
func nanosleep(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil) // a signal ends it earlier
}

// Yield is called between two pieces of work. The caller must hold no mutex that others may need.
func (w *Worker) Yield() {
	if w.others == nil || NoGuests.Load() {
		return
	}
	now := w.now()
	worked := now - w.lastCheck
	if worked < checkInterval {
		return
	}
	rest := w.others.Waited() - w.waited
	if rest > worked/4 {
		w.contendedUntil = now + contentionPeriod
	}
	if now < w.contendedUntil {
		rest = max(rest, min(worked, maxContendedSleep))
	}
	if rest > worked/16 { // ignore the brief wait of every wakeup
		w.sleep(min(rest, worked, maxSleep))
	}
	w.lastCheck, w.waited = w.now(), w.others.Waited()
}

// Thread implements Others for callers that don't know which threads to yield to. It measures the working thread
// itself: while that waits for a CPU, others have it. Time off the CPU counts only if the thread was preempted;
// otherwise it slept, or the kernel handled interrupts.
type Thread struct {
	switches int64         // involuntary context switches at the last call
	off      time.Duration // total time off the CPU at the last call
	waited   time.Duration
}

// Waited implements Others. It ignores the time before the first call, and the time since the last call if the
// goroutine has moved to another thread.
func (t *Thread) Waited() time.Duration {
	var now, used unix.Timespec
	var usage unix.Rusage
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil || unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used) != nil ||
		unix.Getrusage(unix.RUSAGE_THREAD, &usage) != nil {
		return t.waited
	}
	off := time.Duration(now.Nano() - used.Nano())
	if usage.Nivcsw > t.switches && t.off != 0 {
		t.waited += max(0, off-t.off)
	}
	t.switches, t.off = usage.Nivcsw, off
	return t.waited
}

// Begin returns the Yield of a Worker for the calling goroutine, which is locked to its thread until end is called.
func Begin() (yield, end func()) {
	runtime.LockOSThread()
	began := time.Now()
	return New(&Thread{}, func() time.Duration { return time.Since(began) }).Yield, runtime.UnlockOSThread
}
