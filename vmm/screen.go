package vmm

import (
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// A Machine with Config.Screen implements display.Machine. These methods may be called from any goroutine until the
// machine is closed.
var _ display.Machine = (*Machine)(nil)

var errNoScreen = errors.New("the guest has no screen")

// ReadScreen implements display.Machine.
func (m *Machine) ReadScreen(f *display.Frame) error {
	d := &m.devices
	if d.ps2 == nil {
		return errNoScreen
	}
	m.Lock()
	mode, on := d.framebuffer.Mode()
	f.CapsLock = d.ps2.CapsLock()
	var crtc firmware.CRTC
	if d.text != nil {
		crtc = d.text.CRTC()
	}
	m.Unlock()
	if d.text != nil {
		if drawn, err := crtc.Draw(m.ram, f); drawn || err != nil {
			return err
		}
	}
	if f.Width, f.Height, f.Pixels = 0, 0, f.Pixels[:0]; !on {
		return nil
	}
	return readFrame(m.ram, mode, f)
}

// readFrame copies the framebuffer out of guest memory. It runs without the device lock, so that no checkpoint waits
// for it. A framebuffer outside RAM yields an empty frame.
func readFrame(ram *memory.RAM, mode firmware.Mode, f *display.Frame) error {
	row := 4 * mode.Width
	size := uint64((mode.Height-1)*mode.Stride + row)
	for _, r := range ram.Regions() {
		at := mode.Address - r.GPA
		if mode.Address < r.GPA || at >= r.Size || size > r.Size-at {
			continue
		}
		skip := at % memory.PageSize
		pages := int(skip+size+memory.PageSize-1) / memory.PageSize * memory.PageSize
		b := slices.Grow(f.Pixels[:0], pages)[:pages]
		if _, err := ram.ReadAt(b, int64(r.Offset+at-skip)); err != nil {
			return err
		}
		for y := 0; y < mode.Height && (skip != 0 || mode.Stride != row); y++ {
			copy(b[y*row:][:row], b[int(skip)+y*mode.Stride:])
		}
		f.Width, f.Height, f.Pixels = mode.Width, mode.Height, b[:mode.Height*row]
	}
	return nil
}

// InjectEvent implements display.Machine.
func (m *Machine) InjectEvent(viewer, number uint64, e display.Event) error {
	m.Lock()
	defer m.Unlock()
	switch {
	case m.devices.ps2 == nil:
		return errNoScreen
	case m.devices.suspended || m.branch.Load() != nil:
		return display.ErrUnavailable
	}
	return m.devices.ps2.Give(viewer, number, e)
}

// ReleaseInput implements display.Machine.
func (m *Machine) ReleaseInput() {
	m.Lock()
	defer m.Unlock()
	if m.devices.ps2 != nil && !m.devices.suspended && m.branch.Load() == nil {
		m.devices.ps2.LetGo()
	}
}
