package vmm

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// unchanged is a Differ that takes only the pages for which it returns true.
type unchanged func(page uint32, content []byte) bool

func (unchanged) Begin(int)    {}
func (unchanged) Changed() int { return 0 }

func (same unchanged) Diff(_ int, ram []byte, pages []uint32) (copies uint64) {
	for i, page := range pages {
		if !same(page, ram[int(page)*memory.PageSize:]) {
			copies |= 1 << i
		}
	}
	return copies
}

// All vCPUs' threads work on a capture at once, and any of them may meet a damaged page.
func TestVCPUsShareACapture(t *testing.T) { testSharedCapture(t, 0) }

func TestSpareCPUsShareACapture(t *testing.T) { testSharedCapture(t, 3) }

func testSharedCapture(t *testing.T, spare int) {
	const cpus, first, pages = 4, guestHeap / memory.PageSize, 16 * chunkPages
	c, captured := NewCapture(1), make(chan error)
	m := newMachine(t, Config{CPUs: cpus - spare, OnMemoryFault: func(MemoryFault) {}, OnPause: func(p *Pause) bool { captured <- p.Capture(c); return true }})
	m.vcpuHelpers, m.spareCPUs = cpus-spare-1, spare
	load(t, m, countCode, nil)
	if err := m.ForgetDirty(); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	capture := func() error {
		var together sync.WaitGroup
		together.Add(cpus)
		c.Differ = unchanged(func(page uint32, content []byte) bool {
			if i := slices.Index(c.Dirty, page); i%chunkPages == 0 && i/chunkPages < cpus {
				together.Done()
				together.Wait()
			}
			return page < first || page >= first+pages || content[0]%2 == 0
		})
		m.RequestPause()
		return <-captured
	}
	write := func() {
		for i := range pages {
			if err := m.RAM().Write(uint64(first+i)*memory.PageSize, []byte{byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	if err := capture(); err != nil || len(c.Pages) != pages/2 {
		t.Fatalf("%d pages copied: %v", len(c.Pages), err)
	}
	for i, page := range c.Pages {
		if int(page) != first+2*i+1 || c.Data[i*memory.PageSize] != byte(2*i+1) {
			t.Fatalf("copy %d is of page %d, and begins with %d", i, page, c.Data[i*memory.PageSize])
		}
	}
	write()
	for i := range cpus {
		poison(t, m.RAM(), first+i*chunkPages)
	}
	if err := capture(); !errors.Is(err, ErrMemoryFault) {
		t.Errorf("with a damaged page for each thread: %v", err)
	}
}
