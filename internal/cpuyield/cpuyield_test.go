package cpuyield

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// crowd is a host on which other threads have to wait for a part of the time that one works.
type crowd struct {
	now, rested time.Duration
	share       float64
	waited      time.Duration
}

func (c *crowd) Waited() time.Duration { return c.waited }

func (c *crowd) work(d time.Duration) {
	c.now += d
	c.waited += time.Duration(float64(d) * c.share)
}

func (c *crowd) worker(others Others) *Worker {
	w := New(others, func() time.Duration { return c.now })
	w.sleep = func(d time.Duration) {
		c.now += d
		c.rested += d
	}
	return w
}

func TestGiveWay(t *testing.T) {
	for name, test := range map[string]struct{ share, rests float64 }{
		"CPUs to spare":          {0.02, 0},
		"others wait now":        {0.1, 0.1},
		"others wait much":       {1, 1},
		"many wait all the time": {16, 1},
		"unknown":                {-1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			host := &crowd{share: max(test.share, 0)}
			w := host.worker(host)
			if test.share < 0 {
				w = host.worker(nil)
			}
			const piece = 30 * time.Microsecond
			for range 10000 {
				host.work(piece)
				w.Yield()
			}
			if got := float64(host.rested) / float64(10000*piece); got < 0.95*test.rests || got > 1.05*test.rests {
				t.Errorf("it rests for %.2f of the time that it works, not for %.2f", got, test.rests)
			}
		})
	}
}

// A thread that has waited once gets a CPU soon the next time, too: the work continues in short pieces for a while.
func TestScarceForAWhile(t *testing.T) {
	host := &crowd{}
	w := host.worker(host)
	longest, since := time.Duration(0), time.Duration(0)
	work := func(pieces int) {
		longest, since = 0, 0
		for range pieces {
			before := host.rested
			host.work(checkInterval / 5)
			w.Yield()
			if since += checkInterval / 5; host.rested > before {
				longest, since = max(longest, since), 0
			}
		}
		longest = max(longest, since)
	}
	work(1000)
	if host.rested > 0 {
		t.Errorf("it has rested for %v although no thread waits", host.rested)
	}
	host.waited += checkInterval
	work(int(contentionPeriod / checkInterval)) // a fifth of that time
	if longest > checkInterval+checkInterval/5 {
		t.Errorf("a thread has waited, and still it works for %v without a rest", longest)
	}
	work(int(5 * contentionPeriod / checkInterval))
	rested := host.rested
	work(1000)
	if host.rested > rested {
		t.Errorf("it rests for %v more, long after the last one has waited", host.rested-rested)
	}
}

// Two threads that share a CPU wait for each other.
func TestThread(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4)) // the threads must wait for the host's CPU, not for one of Go's Ps
	runtime.LockOSThread()                          // never unlocked: the thread is pinned to a CPU
	var own, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &own); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if own.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		t.Fatal(err)
	}
	var thread Thread
	thread.Waited()
	var over atomic.Bool
	var other sync.WaitGroup
	defer other.Wait()
	defer over.Store(true)
	other.Go(func() {
		runtime.LockOSThread()
		_ = unix.SchedSetaffinity(0, &one)
		for !over.Load() {
		}
	})
	for begun := time.Now(); thread.Waited() < time.Millisecond; {
		if time.Since(begun) > 20*time.Second {
			t.Fatalf("two threads share one CPU, and it has waited for %v", thread.Waited())
		}
	}
}
