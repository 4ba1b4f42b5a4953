package legacy

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Events of the pvpanic port (QEMU, docs/specs/pvpanic.rst). Reading the port returns the supported events.
const (
	panicPanicked    = 1 << 0 // the kernel has panicked, and the platform should act
	panicCrashLoaded = 1 << 1 // it has panicked and handles that itself, with a crash kernel
)

// PVPanic is the port through which a guest's kernel reports a panic. The ACPI tables describe it as device QEMU0001,
// for which stock kernels load pvpanic-mmio. It has no guest-visible state.
type PVPanic struct {
	p           platform.Platform
	crashLoaded func()
	reported    bool // since the last reset, so that repeated reports can't flood the log
}

// NewPVPanic maps the port. crashLoaded, which may be nil, is called for a panic that the guest handles itself, at most
// once between resets. The caller holds the device lock.
func NewPVPanic(p platform.Platform, crashLoaded func()) (*PVPanic, error) {
	d := &PVPanic{p: p, crashLoaded: crashLoaded}
	if err := p.Ports().Map(platform.PanicPort, 1, ports{d.read, d.write}); err != nil {
		return nil, fmt.Errorf("map the panic port: %w", err)
	}
	return d, nil
}

// Reset implements platform.Resetter.
func (d *PVPanic) Reset() { d.reported = false }

func (*PVPanic) read(int) byte { return panicPanicked | panicCrashLoaded }

func (d *PVPanic) write(_ int, v byte) {
	switch {
	case v&panicPanicked != 0:
		d.p.PowerEvent(platform.Panicked)
	case v&panicCrashLoaded != 0 && d.crashLoaded != nil && !d.reported:
		d.reported = true
		d.crashLoaded()
	}
}
