package vmm

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Machine is the platform of its devices. Unless noted otherwise, callers of these methods hold the device lock.
var _ platform.Platform = (*Machine)(nil)

// Lock takes the device lock.
func (m *Machine) Lock() { m.lock.Lock() }

// Unlock releases the device lock.
func (m *Machine) Unlock() { m.lock.Unlock() }

// RAM returns the guest's memory. It needs no lock.
func (m *Machine) RAM() *memory.RAM { return m.ram }

// Ports returns the I/O port address space.
func (m *Machine) Ports() *bus.Space { return &m.ports }

// MMIO returns the guest-physical address space outside RAM.
func (m *Machine) MMIO() *bus.Space { return &m.mmio }

// Output returns the destination of all guest output.
func (m *Machine) Output() platform.Output {
	if b := m.branch.Load(); b != nil {
		return b
	}
	return m.cfg.Output
}

// Notify implements platform.Platform with an ioeventfd.
func (m *Machine) Notify(addr uint64, fn func()) (platform.Registration, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create an eventfd for %#x: %w", addr, err)
	}
	if err := m.vm.AddIOEvent(addr, fd); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	r, err := m.io.add(fd, fn)
	if err != nil {
		return nil, errors.Join(err, m.vm.RemoveIOEvent(addr, fd), unix.Close(fd))
	}
	r.notify = true
	r.undo = func() error {
		return errors.Join(m.vm.RemoveIOEvent(addr, fd), unix.Close(fd))
	}
	return r, nil
}

// Poll implements platform.Platform.
func (m *Machine) Poll(fd int, fn func()) (platform.Registration, error) { return m.io.add(fd, fn) }

// NewMSI implements platform.Platform.
func (m *Machine) NewMSI() (platform.MSI, error) { return &msi{m: m}, nil }

// msi is delivered by an ioctl that returns once the interrupt is in the LAPIC. An irqfd costs the same, but may defer
// delivery to a work queue, where a checkpoint would miss it.
type msi struct {
	m      *Machine
	routed bool
	addr   uint64
	data   uint32
}

func (i *msi) Route(addr uint64, data uint32) error {
	i.addr, i.data, i.routed = addr, data, true
	return nil
}

func (i *msi) Trigger() {
	if !i.routed {
		return
	}
	// A guest can program any address. A message that is not addressed to a LAPIC is dropped, as on a real bus.
	if err := i.m.vm.SignalMSI(i.addr, i.data); err != nil {
		i.m.log.Debug("an MSI went nowhere", zap.Error(err))
	}
}

func (i *msi) Close() error {
	i.routed = false
	return nil
}

// SetIRQ implements platform.Platform.
func (m *Machine) SetIRQ(gsi int, level bool) {
	if err := m.vm.SetLine(gsi, level); err != nil {
		m.log.Error("an interrupt line does not move", zap.Int("gsi", gsi), zap.Error(err))
	}
}

// PowerEvent implements platform.Platform. Only the first event takes effect.
func (m *Machine) PowerEvent(e platform.PowerEvent) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	if g.power == 0 {
		g.power, g.powerReported = e, false
		m.summonVCPUs()
	}
}

// discard is an Output that drops everything.
type discard struct{}

func (discard) Transmit(int, []byte)                {}
func (discard) Console([]byte)                      {}
func (discard) Agent([]byte)                        {}
func (discard) DiskWritten(int, int64, []byte) bool { return false }
func (discard) DiskZeroed(int, int64, int64, bool)  {}

// kickAll runs the handler of every guest notification. Notifications in flight during a checkpoint are not part of it,
// and a spurious one is harmless.
func (m *Machine) kickAll() {
	var all []*registration
	for _, r := range m.io.registered {
		if r.notify {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b *registration) int { return int(a.token - b.token) })
	for _, r := range all {
		if !r.closed {
			r.fn()
		}
	}
}
