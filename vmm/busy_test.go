package vmm

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// The guest increments a counter without any exit.
func TestNotifyBusy(t *testing.T) {
	const counter = guestData + 32
	m := newMachine(t, Config{})
	load(t, m, newAsm().eax(counter).raw(0xff, 0x00, 0xeb, 0xfc).bytes(), nil) // 1: inc dword [rax]; jmp 1b
	start(t, m)
	count := func() (n [4]byte) {
		if err := m.RAM().Read(counter, n[:]); err != nil {
			t.Error(err)
		}
		return n
	}
	var calls atomic.Int32
	m.NotifyBusy(func() {
		before := count()
		for range 1000 {
			if count() != before {
				t.Error("the guest runs during the call")
				break
			}
		}
		if calls.Add(1) == 10 {
			m.NotifyBusy(nil)
		}
	})
	eventually(t, "a busy vCPU calls repeatedly", func() bool { return calls.Load() >= 10 })
	ran, before := m.CPUTime(), count()
	eventually(t, "the guest has run for many more slices", func() bool { return m.CPUTime() > ran+20*BusySlice && count() != before })
	if n := calls.Load(); n != 10 {
		t.Errorf("%d calls after the cancellation", n-10)
	}
}

func TestALargeCaptureGrowsOnce(t *testing.T) {
	for _, c := range []struct{ expectedPages, pages, want int }{{0, 80, 100}, {1000, 400, 500}, {1000, 501, 1000}, {1000, 1000, 1000}, {1000, 1200, 1500}} {
		if got := (&Capture{ExpectedPages: c.expectedPages}).capacityFor(c.pages); got != c.want {
			t.Errorf("%+v: capacity for %d pages", c, got)
		}
	}
}

// Many vCPUs must not wait for their CPU time to add up: they could all begin to write at once.
func TestManyVCPUsCallBeforeTheyAreBusy(t *testing.T) {
	m := newMachine(t, Config{CPUs: 8})
	load(t, m, countCode, nil)
	var callers sync.Map
	m.NotifyBusy(func() { callers.Store(unix.Gettid(), true) })
	start(t, m)
	for _, v := range m.vcpus { // all but the first wait for a SIPI
		eventually(t, "each vCPU calls", func() bool { _, called := callers.Load(v.tid); return called })
	}
}

// BenchmarkWritesBetweenCounts measures the most that is written between two counts of dirty pages, if all vCPUs begin to write
// at once. An epoch can exceed its limit by that much.
func BenchmarkWritesBetweenCounts(b *testing.B) {
	for _, cpus := range []int{2, 4, 8, 16, 32} {
		b.Run(fmt.Sprint("cpus=", cpus), func(b *testing.B) {
			var most []int
			for b.Loop() {
				most = append(most, writesBetweenCounts(b, cpus))
			}
			slices.Sort(most)
			b.ReportMetric(float64(most[b.N/2]*memory.PageSize)/(1<<20), "MiB")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func writesBetweenCounts(b *testing.B, cpus int) (most int) {
	const each, limit = 24 << 20, 40 << 20
	m := newMachine(b, Config{CPUs: cpus, MemoryBytes: uint64(guestHeap + cpus*each)})
	defer m.Close()
	load(b, m, newAsm().label("next").
		raw(0x48, 0xff, 0x06).                         // inc qword [rsi]
		raw(0x48, 0x81, 0xc6, 0x00, 0x10, 0x00, 0x00). // add rsi,4096
		raw(0x48, 0x39, 0xde).                         // cmp rsi,rbx
		label("end").je("end").
		jmp("next").bytes(), nil)
	m.ram.Image().Prefault(0, m.ram.Pages())
	for i, v := range m.vcpus {
		e := userEntry()
		e.RSI = uint64(guestHeap + i*each)
		e.RBX = e.RSI + each
		if err := errors.Join(v.enter(e), v.kvm.SetMPState(kvm.MPRunnable)); err != nil {
			b.Fatal(err)
		}
	}
	if err := m.ForgetDirty(); err != nil {
		b.Fatal(err)
	}
	var mu sync.Mutex
	last := 0
	m.NotifyBusy(func() {
		mu.Lock()
		defer mu.Unlock()
		if n, err := m.DirtyCount(); err == nil && last < limit/memory.PageSize {
			most, last = max(most, n-last), n
		}
	})
	start(b, m)
	eventually(b, "the guest has written", func() bool { mu.Lock(); defer mu.Unlock(); return last >= limit/memory.PageSize })
	return most
}

// BenchmarkIdleCounts measures what NotifyBusy costs while vCPUs sleep.
func BenchmarkIdleCounts(b *testing.B) {
	m := newMachine(b, Config{CPUs: 32})
	load(b, m, countCode, nil)
	if err := errors.Join(m.vcpus[0].kvm.SetMPState(kvm.MPHalted), m.ForgetDirty()); err != nil {
		b.Fatal(err)
	}
	m.NotifyBusy(func() { _, _ = m.DirtyCount() })
	start(b, m)
	used := m.CPUTime()
	for b.Loop() {
		time.Sleep(BusySlice)
	}
	b.ReportMetric(100*float64(m.CPUTime()-used)/float64(b.Elapsed())/float64(len(m.vcpus)), "%CPU/vCPU")
}
