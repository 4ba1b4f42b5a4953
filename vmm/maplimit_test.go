package vmm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// readInBranch returns a machine whose guest has read every page of its heap in a branch, and still runs.
func readInBranch(tb testing.TB, size uint32) *Machine {
	tb.Helper()
	m := newMachine(tb, Config{MemoryBytes: uint64(size)})
	load(tb, m, newAsm().
		ebx(guestData).esi(guestHeap).
		label("next").
		raw(0x8a, 0x06).                                                    // mov al,[rsi]
		raw(0x81, 0xc6, 0x00, 0x10, 0x00, 0x00).                            // add esi,4096
		raw(binary.LittleEndian.AppendUint32([]byte{0x81, 0xfe}, size)...). // cmp esi,size
		je("done").jmp("next").
		label("done").
		raw(0x48, 0xff, 0x03). // inc qword [rbx]
		label("spin").jmp("spin").
		bytes(), nil)
	to := Branch{Stuck: func(why string) { tb.Error(why) }, Failed: func(err error) { tb.Error(err) }}
	if err := errors.Join(m.RAM().SplitImage(), m.Branch(to)); err != nil {
		tb.Fatal(err)
	}
	m.ready = true // the registers are still those of load
	start(tb, m)
	for m.peek(guestData) == 0 && !tb.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	return m
}

func TestABranchKeepsFewPagesMapped(t *testing.T) {
	const pages, limit = 4096, 1024
	defer func(was int) { initialMappedLimit = was }(initialMappedLimit)
	initialMappedLimit = limit
	m := readInBranch(t, pages*memory.PageSize)
	if mapped, err := m.vm.Counter("pages_4k"); err == nil {
		defer mapped.Close()
		eventually(t, "KVM has dropped mappings", func() bool {
			n, err := mapped.Value()
			return err == nil && n < pages-guestHeap/memory.PageSize-limit/2
		})
	}
	if err := errors.Join(m.Stop(), m.Merge(), m.Unbranch()); err != nil || m.peek(guestData) != 1 {
		t.Errorf("the guest's write is %d after the branch, want 1: %v", m.peek(guestData), err)
	}
	if err := m.Branch(Branch{Cancelled: func() bool { return true }}); !errors.Is(err, ErrStopped) || m.branch.Load() != nil {
		t.Errorf("a cancelled branch: %v", err)
	}
}

func TestMappedLimit(t *testing.T) {
	for took, want := range map[time.Duration]uint64{0: maxMappedLimit, zapTarget: 60000, 2 * zapTarget: 30000, time.Minute: minMappedLimit} {
		if got := mappedLimit(60000, took); got != want {
			t.Errorf("after %v the limit is %d, want %d", took, got, want)
		}
	}
}

// BenchmarkUnbranch measures how long a failover waits for the end of a branch that has read all its memory. The
// baseline is unmapping that memory.
func BenchmarkUnbranch(b *testing.B) {
	for _, mib := range []uint32{320, 640, 960} {
		b.Run(fmt.Sprint(mib, "MiB"), func(b *testing.B) {
			timed := func(end func(*Machine) error) float64 {
				m := readInBranch(b, mib<<20)
				err, began := m.Stop(), time.Now()
				err = errors.Join(err, end(m))
				took := time.Since(began)
				if err := errors.Join(err, m.Close()); err != nil {
					b.Fatal(err)
				}
				return took.Seconds() * 1000
			}
			for b.Loop() {
				baseline := timed(func(m *Machine) error { return m.ram.Unmap(0, m.ram.Pages()) })
				took := timed((*Machine).Unbranch)
				b.ReportMetric(took, "ms")
				b.ReportMetric(took/baseline, "of-baseline")
			}
		})
	}
}
