// Package diskiotest provides an in-memory disk file for tests of device models, and a guest that can move between two
// hosts at any register access.
package diskiotest

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

// File is an in-memory disk image. Its size may exceed the length of Data; the range beyond supports only Zero.
type File struct {
	mu     sync.Mutex
	data   []byte
	size   int64
	log    []string
	before func(op string) error
}

// NewFile returns a File that holds data.
func NewFile(data []byte) *File { return &File{data: data, size: int64(len(data))} }

// Before sets a hook that is called before each "read", "write", "zero" and "sync". The hook may block, and an error
// from it fails the operation. A nil fn removes the hook.
func (f *File) Before(fn func(op string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = fn
}

// Hold blocks all operations until release is called or the test ends. started receives the name of each blocked
// operation.
func (f *File) Hold(t testing.TB) (started <-chan string, release func()) {
	gate, ops := make(chan struct{}), make(chan string, 4096)
	f.Before(func(op string) error { ops <- op; <-gate; return nil })
	release = sync.OnceFunc(func() { f.Before(nil); close(gate) })
	t.Cleanup(release)
	return ops, release
}

func (f *File) do(op string, offset, n int64, fn func()) error {
	f.mu.Lock()
	before := f.before
	f.mu.Unlock()
	if before != nil {
		if err := before(op); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, fmt.Sprintf("%s %d+%d", op, offset, n))
	fn()
	return nil
}

// ReadAt implements diskio.File.
func (f *File) ReadAt(p []byte, offset int64) (n int, err error) {
	err = f.do("read", offset, int64(len(p)), func() { n = copy(p, f.data[offset:]) })
	return n, err
}

// WriteAt implements diskio.File.
func (f *File) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.do("write", offset, int64(len(p)), func() { n = copy(f.data[offset:], p) })
	return n, err
}

// Zero implements diskio.Zeroer.
func (f *File) Zero(offset, n int64, _ bool) error {
	return f.do("zero", offset, n, func() { clear(f.data[min(offset, int64(len(f.data))):min(offset+n, int64(len(f.data)))]) })
}

// Sync implements diskio.File.
func (f *File) Sync() error { return f.do("sync", 0, 0, func() {}) }

// Size implements diskio.File.
func (f *File) Size() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.size
}

// Grow sets the file's size without extending its data.
func (f *File) Grow(size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = size
}

// Data returns a copy of the file's content.
func (f *File) Data() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.data)
}

// Log returns the operations since the last call, such as "write 512+4096" and "sync 0+0".
func (f *File) Log() (log []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	log, f.log = f.log, nil
	return log
}

// Device is a device model that uses a diskio.Queue.
type Device interface {
	platform.Stateful
	platform.Activator
	platform.Suspender
	Slot() int
	Drain()
}

// Host is a machine with one device.
type Host[D Device] struct {
	*platformtest.Machine
	Device D
}

// Guest acts as the device's driver, and runs on one of two hosts.
type Guest[D Device] struct {
	Host[D]
	Other Host[D]
	// MoveOnAccess makes the guest move to the other host before each register access.
	MoveOnAccess bool

	t   testing.TB
	bar uint64
}

// NewGuest creates both hosts, and enables bus mastering for the first one's device. bar is the index of the BAR that
// maps the device's registers.
func NewGuest[D Device](t testing.TB, ram uint64, bar int, device func(host int, p platform.Platform, h *pci.Host) (D, error)) *Guest[D] {
	t.Helper()
	g := &Guest[D]{t: t}
	for i, h := range []*Host[D]{&g.Host, &g.Other} {
		h.Machine = platformtest.New(t, ram)
		var err error
		h.Do(func() {
			var bus *pci.Host
			if bus, err = pci.NewHost(h.Machine); err == nil {
				h.Device, err = device(i, h.Machine, bus)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		first := *h // a move swaps the hosts
		t.Cleanup(first.Stop)
	}
	g.Activate(t, g.Device)
	g.bar = g.Load(g.Config(0x10+4*uint64(bar)), 4) &^ 0xf
	g.SetBusMaster(true)
	return g
}

// Stop suspends and drains the device.
func (h *Host[D]) Stop() {
	h.Do(h.Device.Suspend)
	h.Device.Drain()
}

// Config returns the address of a register in the device's configuration space.
func (g *Guest[D]) Config(offset uint64) uint64 {
	return platform.ECAMBase + uint64(g.Device.Slot())<<15 + offset
}

// SetBusMaster enables or disables bus mastering.
func (g *Guest[D]) SetBusMaster(on bool) {
	g.Store(g.Config(4), 2, map[bool]uint64{false: 2, true: 6}[on])
}

// Failover resumes the guest on the other host from a checkpoint. The previous host may still be accessing its file.
func (g *Guest[D]) Failover() { g.t.Helper(); g.move(func() {}) }

// Move is like Failover, but first drains the device, for hosts that share a file.
func (g *Guest[D]) Move() { g.t.Helper(); g.move(g.Device.Drain) }

func (g *Guest[D]) move(between func()) {
	g.t.Helper()
	var state []byte
	g.Other.Do(func() {
		g.Do(func() { g.Device.Suspend(); state = g.Device.SaveState(nil); g.Other.CopyRAM(g.Machine) })
	})
	between()
	g.Host, g.Other = g.Other, g.Host
	g.resume(state)
}

// Reload saves and restores the device on the current host, which is faster than Move.
func (g *Guest[D]) Reload() {
	g.t.Helper()
	g.Stop()
	g.resume(g.Save(g.Device))
}

func (g *Guest[D]) resume(state []byte) {
	g.t.Helper()
	if err := g.Restore(g.Device, state); err != nil {
		g.t.Fatalf("a state of its own is refused: %v", err)
	}
	if !bytes.Equal(g.Save(g.Device), state) {
		g.t.Fatal("a restore changes the state")
	}
	g.Activate(g.t, g.Device)
}

// In32 reads a register.
func (g *Guest[D]) In32(offset uint64) uint32 {
	if g.MoveOnAccess {
		g.Move()
	}
	return uint32(g.Load(g.bar+offset, 4))
}

// Out32 writes a register.
func (g *Guest[D]) Out32(offset uint64, v uint32) {
	if g.MoveOnAccess {
		g.Move()
	}
	g.Store(g.bar+offset, 4, uint64(v))
}

// Address returns the guest-physical address of a register.
func (g *Guest[D]) Address(offset uint64) uint64 { return g.bar + offset }

// Line returns the level of the device's interrupt line.
func (g *Guest[D]) Line() (high bool) {
	g.Do(func() { high = g.Lines[platform.PCIInterrupt(g.Device.Slot())] })
	return high
}

// Put writes to guest memory.
func (g *Guest[D]) Put(at uint64, data []byte) { g.Do(func() { copy(g.RAM().Bytes()[at:], data) }) }

// Get reads guest memory.
func (g *Guest[D]) Get(at uint64, n int) (data []byte) {
	g.Do(func() { data = slices.Clone(g.RAM().Bytes()[at:][:n]) })
	return data
}

// Pattern returns n bytes of test data in which no two sectors are equal.
func Pattern(seed byte, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = seed + byte(i) + byte(i>>9)*byte(i&3) + byte(i>>17)
	}
	return b
}
