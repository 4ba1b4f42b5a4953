// Package bus dispatches the guest's port I/O and MMIO accesses to devices. Windows never overlap, and a handler only
// gets accesses that lie entirely within its window.
package bus

import (
	"encoding/binary"
	"fmt"
	"sort"
)

// Handler is one device's window in an address space. It is called with the device lock held. offset is relative to the
// start of the window. data has 1, 2, 4 or 8 bytes, little endian, and the access never extends past the window. Like
// hardware, a handler can't fail. For an unimplemented register, Read leaves data unchanged (0xff).
type Handler interface {
	Read(offset uint64, data []byte)
	Write(offset uint64, data []byte)
}

// Space is an address space: the 64 KiB of ports, or the MMIO part of guest-physical memory.
// The zero value is empty and ready for use. It is guarded by the device lock.
type Space struct {
	windows []window // ascending, disjoint
}

type window struct {
	base, size uint64
	h          Handler
}

// Map adds a window to the space. It returns an error if the window would overlap another.
func (s *Space) Map(base, size uint64, h Handler) error {
	if size == 0 || base+size-1 < base {
		return fmt.Errorf("window of %d bytes at %#x is empty or wraps around", size, base)
	}
	i := sort.Search(len(s.windows), func(i int) bool { return s.windows[i].base >= base })
	if i < len(s.windows) && s.windows[i].base-base < size {
		return fmt.Errorf("window %#x+%#x overlaps the one at %#x", base, size, s.windows[i].base)
	}
	if i > 0 && base-s.windows[i-1].base < s.windows[i-1].size {
		return fmt.Errorf("window %#x+%#x overlaps the one at %#x", base, size, s.windows[i-1].base)
	}
	s.windows = append(s.windows, window{})
	copy(s.windows[i+1:], s.windows[i:])
	s.windows[i] = window{base, size, h}
	return nil
}

// Unmap removes the window that starts at base, if there is one.
func (s *Space) Unmap(base uint64) {
	for i, w := range s.windows {
		if w.base == base {
			s.windows = append(s.windows[:i], s.windows[i+1:]...)
			return
		}
	}
}

// Read performs a guest's read. If no window contains the whole access, it reads all ones, as on a PC, and returns
// false.
func (s *Space) Read(addr uint64, data []byte) bool {
	for i := range data {
		data[i] = 0xff
	}
	w := s.find(addr, len(data))
	if w != nil {
		w.h.Read(addr-w.base, data)
	}
	return w != nil
}

// Write performs a guest's write. If no window contains the whole access, it has no effect and returns false.
func (s *Space) Write(addr uint64, data []byte) bool {
	w := s.find(addr, len(data))
	if w != nil {
		w.h.Write(addr-w.base, data)
	}
	return w != nil
}

func (s *Space) find(addr uint64, n int) *window {
	i := sort.Search(len(s.windows), func(i int) bool { return s.windows[i].base > addr }) - 1
	if i < 0 {
		return nil
	}
	w := &s.windows[i]
	if off := addr - w.base; off < w.size && uint64(n) <= w.size-off {
		return w
	}
	return nil
}

// Within returns a handler that dispatches to s. It is for a BAR that contains several register blocks.
func Within(s *Space) Handler { return within{s} }

type within struct{ s *Space }

func (w within) Read(offset uint64, data []byte)  { w.s.Read(offset, data) }
func (w within) Write(offset uint64, data []byte) { w.s.Write(offset, data) }

// Dwords returns a handler for 32-bit registers. Reads may have any width, but only aligned writes of whole registers
// take effect.
func Dwords(read func(offset uint64) uint32, write func(offset uint64, v uint32)) Handler {
	return &dwords{read, write}
}

type dwords struct {
	read  func(uint64) uint32
	write func(uint64, uint32)
}

func (d *dwords) Read(offset uint64, data []byte) {
	var b [12]byte
	for i := uint64(0); i < offset%4+uint64(len(data)); i += 4 {
		binary.LittleEndian.PutUint32(b[i:], d.read(offset&^3+i))
	}
	copy(data, b[offset%4:])
}

func (d *dwords) Write(offset uint64, data []byte) {
	for ; offset%4 == 0 && len(data) >= 4; offset, data = offset+4, data[4:] {
		d.write(offset, binary.LittleEndian.Uint32(data))
	}
}
