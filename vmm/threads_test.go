package vmm

import (
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A thread that shares a CPU with a busy one waits for it, and the kernel reports for how long and under what name.
func TestThreadTimes(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/schedstat"); err != nil {
		t.Skip("needs a kernel with scheduler statistics")
	}
	var all, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	times := make(chan threadTimes, 2)
	var over atomic.Bool
	for range cap(times) {
		go func() {
			runtime.LockOSThread() // for good: it is pinned to a CPU
			var mine threadTimes
			mine.open()
			requestShortTimeSlices()
			nameThread(ThreadName(7))
			if name, err := os.ReadFile("/proc/thread-self/comm"); err != nil || string(name) != "vcpu 7\n" {
				t.Errorf("the thread is called %q, %v", name, err)
			}
			_ = unix.SchedSetaffinity(0, &one)
			times <- mine
			for !over.Load() { // it wants the CPU all the time
			}
		}()
	}
	defer over.Store(true)
	first, second := <-times, <-times
	defer first.close()
	defer second.close()
	for deadline := time.Now().Add(time.Minute); first.waited() == 0 || second.waited() == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("they have waited for %v and %v", first.waited(), second.waited())
		}
	}
	var none threadTimes
	if d := none.waited(); d != 0 {
		t.Errorf("an unknown thread has waited for %v", d)
	}
}
