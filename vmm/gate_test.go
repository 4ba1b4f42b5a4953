package vmm

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// pausedGuest is a guest whose vCPUs sleep in KVM, except for the first one. Each of its captures has the same pages.
type pausedGuest struct {
	m       *Machine
	capture *Capture
	pages   int
	done    chan error
}

func newPausedGuest(tb testing.TB, cpus, pages int) *pausedGuest {
	g := &pausedGuest{capture: NewCapture(pages + 64), pages: pages, done: make(chan error, 1)}
	g.m = newMachine(tb, Config{CPUs: cpus, OnPause: func(p *Pause) bool { g.done <- p.Capture(g.capture); return true }})
	load(tb, g.m, countCode, nil)
	if err := g.m.ForgetDirty(); err != nil {
		tb.Fatal(err)
	}
	return g
}

// pause returns when all vCPUs are back in KVM. took is the time from the request until the end of the capture.
func (g *pausedGuest) pause(tb testing.TB) (took time.Duration) {
	for page := range g.pages {
		if err := g.m.ram.MarkDirty(guestHeap/memory.PageSize + page); err != nil {
			tb.Fatal(err)
		}
	}
	asked := time.Now()
	g.m.RequestPause()
	if err := <-g.done; err != nil {
		tb.Fatal(err)
	}
	took = time.Since(asked)
	eventually(tb, "the vCPUs have left the gate", func() bool {
		return !slices.ContainsFunc(g.m.vcpus, func(v *vcpu) bool { return !v.inGuest.Load() })
	})
	return took
}

// wakeUps returns how often the vCPU threads have slept, by the kernel's count. So it includes waits for any mutex.
func (g *pausedGuest) wakeUps(tb testing.TB) (total int) {
	for _, v := range g.m.vcpus {
		status, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/status", v.tid))
		if err != nil {
			tb.Fatal(err)
		}
		_, count, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		var n int
		if _, err := fmt.Sscan(count, &n); err != nil {
			tb.Fatal(err)
		}
		total += n
	}
	return total
}

// A thread is woken by its kick, to save the rest of its state, and to leave. A few also help with the pages.
func TestWakeUpsGrowLinearly(t *testing.T) {
	const pauses, perVCPU, others = 21, 3, 8
	for _, cpus := range []int{2, 4, 8, 16, 32} {
		t.Run(fmt.Sprint(cpus, " vCPUs"), func(t *testing.T) {
			g := newPausedGuest(t, cpus, 8*chunkPages)
			g.m.SaveInParallel()
			g.m.spin = false // it would hide wake-ups
			start(t, g.m)
			var counts []int
			for range pauses {
				before := g.wakeUps(t)
				g.pause(t)
				counts = append(counts, g.wakeUps(t)-before)
			}
			slices.Sort(counts) // Go's garbage collector and scheduler sometimes stop threads too
			t.Logf("wake-ups in a pause: %v", counts)
			if median := counts[pauses/2]; median > perVCPU*cpus+others {
				t.Errorf("%d wake-ups in a pause, want at most %d", median, perVCPU*cpus+others)
			}
		})
	}
}

// BenchmarkPauseByVCPUs measures the median pause, and the wake-ups and CPU time that it costs the sleeping vCPUs' threads.
func BenchmarkPauseByVCPUs(b *testing.B) {
	for _, cpus := range []int{1, 2, 4, 8, 16, 32} {
		for _, pages := range []int{64, 1024} {
			b.Run(fmt.Sprintf("cpus=%d/pages=%d", cpus, pages), func(b *testing.B) {
				g := newPausedGuest(b, cpus, pages)
				start(b, g.m)
				g.pause(b)
				cpu := func() time.Duration {
					first, _ := g.m.vcpus[0].times.read()
					return g.m.CPUTime() - first
				}
				wakeUps, used := g.wakeUps(b), cpu()
				var took []time.Duration
				for b.Loop() {
					took = append(took, g.pause(b))
				}
				slices.Sort(took)
				b.ReportMetric(float64(took[b.N/2])/1e3, "µs/pause")
				b.ReportMetric(float64(cpu()-used)/1e3/float64(b.N), "CPU-µs/pause")
				b.ReportMetric(float64(g.wakeUps(b)-wakeUps)/float64(b.N), "wake-ups/pause")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}
