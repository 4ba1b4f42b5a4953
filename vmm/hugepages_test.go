package vmm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

const hugePage = 2 << 20

// mapping returns the value of a key in /proc/self/smaps for the start of guest memory.
func mapping(tb testing.TB, m *Machine, key string) string {
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		tb.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(smaps), strings.TrimPrefix(fmt.Sprintf("%p-", m.ram.Bytes()), "0x"))
	_, rest, _ = strings.Cut(rest, "\n"+key+":")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

func needHugePages(tb testing.TB) {
	ram, err := memory.NewHuge(memory.MinSize)
	if err != nil {
		tb.Skipf("needs a kernel with transparent huge pages, and root: %v", err)
	}
	ram.Close()
}

// populateHuge fills the memory of a new machine with huge pages.
func populateHuge(tb testing.TB, m *Machine) {
	needHugePages(tb)
	m.ram.UseHugePages(true)
	m.ram.Image().Prefault(0, m.ram.Pages())
	if mapping(tb, m, "ShmemPmdMapped") == "0 kB" {
		tb.Fatal("guest memory has no huge page")
	}
}

// A guest gets huge pages while its writes are not logged, and unless it has returned a part of one.
func TestWhenAGuestGetsHugePages(t *testing.T) {
	requireKVM(t)
	needHugePages(t)
	m := newMachine(t, Config{HugePages: true})
	load(t, m, countCode, nil)
	after := func(what string, err error, want bool) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		if got := strings.Contains(mapping(t, m, "VmFlags"), "hg"); got != want {
			t.Errorf("after %s: huge pages: %t", what, got)
		}
	}
	after("its creation, as for a replica", nil, false)
	after("Start", m.Start(), true)
	after("Rewatch", m.Rewatch(), false)
	after("the end of logging", m.SetDirtyLogging(false), true)

	used := m.ram.UsedPages()
	returned := func(what string, want int) {
		t.Helper()
		if got := used - m.ram.UsedPages(); got < want {
			t.Errorf("%s returns %d pages to the host, want %d", what, got, want)
		}
		used = m.ram.UsedPages()
	}
	after("a write", m.ram.Write(guestHeap, bytes.Repeat([]byte{1}, 2*hugePage)), true)
	eventually(t, "the guest runs", func() bool { return m.peek(guestData) > 0 })
	used = m.ram.UsedPages()
	after("a report of free pages", m.ram.Discard(guestHeap, hugePage), true)
	returned("a report of free pages", hugePage/memory.PageSize)
	after("a balloon", m.ram.Discard(guestHeap+hugePage, 8*memory.PageSize), false)
	returned("a balloon", 8)
	if m.peek(guestHeap+hugePage+8*memory.PageSize) == 0 {
		t.Error("the rest of the huge page is lost")
	}
	after("a balloon and logging", errors.Join(m.Rewatch(), m.SetDirtyLogging(false)), false)
	after("Stop", m.Stop(), false)
	_, err := m.ram.Clear(0, m.ram.Pages())
	after("Clear, as in a reset", err, true)
}

// BenchmarkPageSize measures how fast a guest without dirty logging writes to each page of 1 GiB in a scattered order: for the first
// time, and again.
func BenchmarkPageSize(b *testing.B) {
	const pages, stride = 1 << 18, 100_003 // odd, so it reaches all pages
	for _, huge := range []bool{false, true} {
		b.Run(fmt.Sprint("huge=", huge), func(b *testing.B) {
			var list []int
			for i := range pages {
				list = append(list, guestHeap/memory.PageSize+i*stride%pages)
			}
			var first, again, end time.Duration
			for b.Loop() {
				m := newMachine(b, Config{MemoryBytes: guestHeap + pages*memory.PageSize, HugePages: huge})
				load(b, m, writeList(), nil)
				start(b, m)
				w := &writer{m: m}
				const batch = 1 << 16 // the list ends before the page tables
				pass := func() (took time.Duration) {
					for from := 0; from < pages; from += batch {
						w.list(b, list[from:from+batch])
						began := time.Now()
						w.write(b)
						took += time.Since(began)
					}
					return took
				}
				first += pass()
				again += pass()
				began := time.Now()
				if err := m.Close(); err != nil {
					b.Fatal(err)
				}
				end += time.Since(began)
			}
			b.ReportMetric(float64(first)/float64(b.N*pages), "ns/first-write")
			b.ReportMetric(float64(again)/float64(b.N*pages), "ns/write")
			b.ReportMetric(end.Seconds()*1e3/float64(b.N), "ms/close")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// An error in a huge page costs only 4 KiB. It is reported whether or not the guest uses that page.
func TestAnErrorInAHugePage(t *testing.T) {
	faults := make(chan MemoryFault, 16)
	m := newMachine(t, Config{HugePages: true, OnMemoryFault: func(f MemoryFault) { faults <- f }})
	populateHuge(t, m)
	load(t, m, countCode, nil)
	start(t, m)
	for _, page := range []int{guestHeap/memory.PageSize + 7, guestData / memory.PageSize} { // unused, and used
		m.ram.Page(page + 1)[0], m.ram.Page(page)[64] = 1, 1
		breakPage(t, m.ram.Page(page))
		eventually(t, "the damage is reported", func() bool { return len(faults) > 0 })
		if f := <-faults; f.Page != page {
			t.Fatalf("page %d is damaged, and %+v is reported", page, f)
		}
		if err := m.Heal(page, make([]byte, memory.PageSize)); err != nil {
			t.Fatal(err)
		}
		at := m.peek(guestData)
		eventually(t, "the guest goes on", func() bool { return m.peek(guestData) > at })
		if m.ram.Page(page + 1)[0] != 1 {
			t.Errorf("page %d is lost too", page+1)
		}
	}
}
