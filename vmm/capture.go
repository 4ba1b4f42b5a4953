package vmm

import (
	"errors"
	"fmt"
	"math/bits"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// Capture takes what one checkpoint consists of on the guest's side. It is made once and used
// again: Pause.Capture overwrites it.
type Capture struct {
	Pages   []uint32 // page indexes as memory.RAM numbers them, ascending
	Data    []byte   // their contents, len(Pages)*memory.PageSize bytes
	Zero    []uint32 // further pages, which are zero now; ascending, none of Pages
	State   []byte   // vCPUs and devices, in platform.AppendState's format
	Timings CaptureTimings

	// Known reports that who gets the capture has a page's content already. It is set by whoever captures; nil: nothing is known.
	// Same are the pages that are left out for that, ascending. They count as written, but nobody has changed them.
	Known func(page uint32, content []byte) bool
	Same  []uint32

	// Most is about how many pages may be copied; 0: all. It is set by whoever captures. Left says that there were more: the
	// memory is whole with the next capture that leaves none.
	Most int
	Left bool
}

// CaptureTimings says where a pause went.
type CaptureTimings struct {
	Stop    time.Duration // from RequestPause to the last vCPU out of the guest
	Harvest time.Duration // reading the dirty log
	Copy    time.Duration
	State   time.Duration // of vCPUs and devices
	Clear   time.Duration // protecting the harvested pages again
}

// stateRoom is enough for the state of a small machine.
const stateRoom = 64 << 10

// NewCapture makes one with room for so many pages, touched already so that copying into it costs
// no page faults. It grows when needed.
func NewCapture(arenaPages int) *Capture {
	c := &Capture{State: make([]byte, 0, stateRoom)}
	c.grow(max(arenaPages, 1))
	touch(c.State[:cap(c.State)])
	return c
}

func (c *Capture) grow(pages int) {
	if cap(c.Pages) >= pages && cap(c.Data) >= pages*memory.PageSize {
		return
	}
	c.Pages = make([]uint32, pages)
	for i := range c.Pages {
		c.Pages[i] = 1
	}
	c.Data = make([]byte, pages*memory.PageSize)
	touch(c.Data)
}

func touch(b []byte) {
	for i := 0; i < len(b); i += memory.PageSize {
		b[i] = 1
	}
}

// Pause is a moment in which no vCPU runs and no device moves. It lasts as long as the call of
// OnPause that it is given to.
type Pause struct {
	m       *Machine
	valid   atomic.Bool
	timings CaptureTimings
}

var errNoPause = errors.New("a pause is used after its OnPause has returned")

// Capture takes everything that changed since the last capture, and the whole state, into c, or as much as c.Most allows. Where
// it fails nothing is lost: the next one has it all. An error that wraps ErrMemoryFault says that a
// page is damaged; it has been reported as a MemoryFault too.
func (p *Pause) Capture(c *Capture) error {
	m := p.m
	if err := p.saved(); err != nil {
		return err
	}
	c.Timings = p.timings
	t0 := time.Now()
	n, zero, left, err := m.dirty.harvest(c.Most)
	if err != nil {
		return err
	}
	c.Left = left
	t1 := time.Now()
	if cap(c.Pages) < n || cap(c.Data) < n*memory.PageSize {
		c.grow(n + n/4)
	}
	c.Pages, c.Data = c.Pages[:n], c.Data[:n*memory.PageSize]
	if c.Zero = c.Zero[:0]; cap(c.Zero) < zero {
		c.Zero = make([]uint32, 0, zero)
	}
	c.Same = c.Same[:0]
	if err := m.copyDirty(c); err != nil {
		return err
	}
	t2 := time.Now()
	if c.State, err = m.appendState(c.State[:0]); err != nil {
		return err
	}
	t3 := time.Now()
	if len(c.Pages) == 0 && len(c.Same) > 0 {
		m.dirty.cool() // the guest has become idle, and its hot pages alone would go on ending epochs
	}
	if err := m.dirty.clear(true); err != nil {
		return err
	}
	t4 := time.Now()
	c.Timings.Harvest = t1.Sub(t0)
	c.Timings.Copy = t2.Sub(t1)
	c.Timings.State += t3.Sub(t2)
	c.Timings.Clear = t4.Sub(t3)
	return nil
}

// copyDirty copies the harvested pages. A damaged page must not kill the process: the fault is a panic that ends here.
func (m *Machine) copyDirty(c *Capture) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		if r := recover(); r != nil {
			f, ok := r.(interface{ Addr() uintptr })
			if !ok {
				panic(r)
			}
			off, ok := offsetIn(m.ram.Bytes(), uint64(f.Addr()))
			if !ok {
				panic(r)
			}
			fault := MemoryFault{Page: off / memory.PageSize, GPA: m.gpaOf(off), VCPU: -1, Optional: true}
			m.reportFault(fault)
			err = fmt.Errorf("copy page %d: %w", fault.Page, ErrMemoryFault)
		}
	}()
	ram, pages, data := m.ram.Bytes(), c.Pages, c.Data
	n := 0
	from, run := 0, 0 // pages that follow one another are copied at once
	for _, word := range m.dirty.found {
		for z := word.zero; z != 0; z &= z - 1 {
			c.Zero = append(c.Zero, uint32(word.word*64+bits.TrailingZeros64(z)))
		}
		for w := word.all &^ word.zero; w != 0; {
			bit := bits.TrailingZeros64(w)
			page := word.word*64 + bit
			w &= w - 1
			if word.hot>>bit&1 != 0 && c.Known != nil && c.Known(uint32(page), ram[page*memory.PageSize:(page+1)*memory.PageSize]) {
				c.Same = append(c.Same, uint32(page))
				continue
			}
			pages[n] = uint32(page)
			n++
			if page != from+run {
				copy(data, ram[from*memory.PageSize:(from+run)*memory.PageSize])
				data = data[run*memory.PageSize:]
				from, run = page, 0
			}
			run++
		}
	}
	copy(data, ram[from*memory.PageSize:(from+run)*memory.PageSize])
	c.Pages, c.Data = pages[:n], c.Data[:n*memory.PageSize]
	return nil
}
