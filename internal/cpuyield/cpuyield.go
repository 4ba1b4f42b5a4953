// Package cpuyield is for work that nobody waits for and that keeps a processor busy, such as the copying of a guest's whole memory. On
// a host with no processor to spare, those for whom somebody waits would have to wait for it: a thread that runs is mostly
// interrupted by the next tick of the host's kernel, after up to 4 ms. So the work is done in short pieces, with rests between them
// for as long as somebody needs the processors.
package cpuyield

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const (
	lookEvery = 250 * time.Microsecond // of work, or more, lie between two looks
	restMost  = 5 * time.Millisecond   // at a time
	// scarceFor is how long processors count as scarce after others have waited for a good part of the time. Whoever needs one then has it soon:
	// the work rests after each piece, also where nobody has waited for that one, but no longer than scarceRest.
	scarceFor  = 50 * time.Millisecond
	scarceRest = 2 * lookEvery // what looks like a longer piece of work was mostly a wait for something else
)

// Others are those who come first.
type Others interface {
	// Waited is for how long they have been ready to run while somebody else had the processors, in all. It never decreases.
	Waited() time.Duration
}

// Worker is one goroutine's courtesy. It rests for half of the time at most: where all processors are busy for ever, its work gets done, too.
type Worker struct {
	others Others // nil: nobody is known
	now    func() time.Duration
	sleep  func(time.Duration)

	looked time.Duration
	waited time.Duration // the others, until then
	scarce time.Duration // processors are, until then
}

// New makes a Worker that gives way to others; nil: to nobody. Its clock is now.
func New(others Others, now func() time.Duration) *Worker {
	return &Worker{others: others, now: now, sleep: nap}
}

// nap sleeps for as long as it is told. The runtime's timers would make a millisecond of the shortest rest where the process has nothing
// else to do.
func nap(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil) // a signal ends it earlier
}

// GiveWay is called between two pieces of the work, while no mutex is held that others may need.
func (w *Worker) GiveWay() {
	if w.others == nil {
		return
	}
	now := w.now()
	worked := now - w.looked
	if worked < lookEvery {
		return
	}
	rest := w.others.Waited() - w.waited
	if rest > worked/4 {
		w.scarce = now + scarceFor
	}
	if now < w.scarce {
		rest = max(rest, min(worked, scarceRest))
	}
	if rest > worked/16 { // a thread waits for a moment whenever it wakes
		w.sleep(min(rest, worked, restMost))
	}
	w.looked, w.waited = w.now(), w.others.Waited()
}

// Thread is the thread that does the work: while it waits for a processor, others have it. It is for those who don't know whom to give way to.
// Where a thread is never made to leave its processor, it has not waited for it: it has slept, or the kernel has handled interrupts.
type Thread struct {
	switches int64         // how often it had to leave the processor, until the last look
	off      time.Duration // for how long it had not been on one until then, since it began
	waited   time.Duration
}

// Waited is described at Others. What happened before the first call does not count, nor what did since the last one where the goroutine has
// another thread now.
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

// Begin returns the GiveWay of a Worker for the calling goroutine, which keeps its thread until end.
func Begin() (giveWay, end func()) {
	runtime.LockOSThread()
	began := time.Now()
	return New(&Thread{}, func() time.Duration { return time.Since(began) }).GiveWay, runtime.UnlockOSThread
}
