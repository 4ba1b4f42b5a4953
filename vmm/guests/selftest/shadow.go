package selftest

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// shadow is a copy of the guest that is made from captures alone.
type shadow struct {
	sync.Mutex // a damaged page may be read while captures are applied
	ram        []byte
	state      []byte
}

func (s *shadow) page(n int) []byte { return s.ram[n*memory.PageSize : (n+1)*memory.PageSize] }

func (s *shadow) apply(c *vmm.Capture) {
	s.Lock()
	defer s.Unlock()
	for i, page := range c.Pages {
		copy(s.page(int(page)), c.Data[i*memory.PageSize:])
	}
	for _, page := range c.Zero {
		clear(s.page(int(page)))
	}
	s.state = append(s.state[:0], c.State...)
}

// read copies from a guest-physical address. All of the memory begins at address 0.
func (s *shadow) read(gpa uint64, p []byte) error {
	if gpa > uint64(len(s.ram)) || uint64(copy(p, s.ram[gpa:])) < uint64(len(p)) {
		return fmt.Errorf("%d bytes at %#x are outside of the guest's memory", len(p), gpa)
	}
	return nil
}

// differs returns an error if the memory of a paused machine differs from the shadow.
func (s *shadow) differs(ram *memory.RAM) error {
	var page [memory.PageSize]byte
	n, first := 0, 0
	compare := func(i int, with []byte) {
		if !bytes.Equal(with, s.page(i)) {
			if n++; n == 1 {
				first = i
			}
		}
	}
	for next := 0; next < ram.Pages(); {
		start, end, err := ram.Populated(next, 256) // each call scans that many pages
		if err != nil {
			return err
		}
		for ; next < start; next++ { // holes, which a read would populate
			compare(next, zeroPage[:])
		}
		for ; next < end; next++ {
			if err := ram.TryReadPage(next, page[:]); err != nil {
				return err
			}
			compare(next, page[:])
		}
	}
	if n == 0 {
		return nil
	}
	return fmt.Errorf("%d pages of memory differ from the captured ones; the first is page %d", n, first)
}

var zeroPage [memory.PageSize]byte

// load puts the shadow into a new machine.
func (s *shadow) load(m *vmm.Machine) error {
	ram := m.RAM()
	for i := range ram.Pages() {
		if p := s.page(i); !bytes.Equal(p, zeroPage[:]) {
			copy(ram.Page(i), p)
		}
	}
	if err := m.LoadState(s.state); err != nil {
		return err
	}
	// The dirty log starts empty, as on a replica that has become the primary.
	return errors.Join(m.SetDirtyLogging(true), m.ForgetDirty())
}
