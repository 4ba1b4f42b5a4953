package perf

import (
	"bytes"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// burnCPU computes until this thread has used the given CPU time.
//
//go:noinline
func burnCPU(t *testing.T, d time.Duration) {
	var now unix.Timespec
	for time.Duration(now.Nano()) < d {
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSamplesFindABusyFunction(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	s, err := Start(time.Millisecond)
	if err != nil {
		t.Skip(err)
	}
	burnCPU(t, 200*time.Millisecond)
	p, err := s.Stop().Name("/proc/self/exe", map[int]Component{os.Getpid(): Client})
	if err != nil {
		t.Fatal(err)
	}
	var folded bytes.Buffer
	if err := p.WriteFolded(&folded); err != nil {
		t.Fatal(err)
	}
	if want := "tools/bench/perf.TestSamplesFindABusyFunction;tools/bench/perf.burnCPU"; !strings.Contains(folded.String(), want) {
		t.Errorf("no stack has %s; there are:\n%s", want, folded.String())
	}
	// A machine that is itself a guest takes fewer samples than it should.
	if busy := p.Budget(1).Of(Client).All; busy < 20_000 || busy > 1_000_000 {
		t.Errorf("this process was busy for %.0f µs, and not for 200,000", busy)
	}
}
