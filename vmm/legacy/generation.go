package legacy

import (
	"bytes"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// GenerationID lets a guest detect that it was cloned or rolled back (Microsoft, Virtual Machine Generation ID, 2012).
// It is 16 random-looking bytes in the layout of a GUID. It stays the same as long as the guest's memory and disks
// continue, and differs in every copy that has diverged. When it changes, Linux reseeds its random number generator,
// and Windows domain controllers discard their USNs.
type GenerationID [16]byte

// Generation exposes the generation ID to the guest, in memory at platform.GenerationPage, where the ACPI device's ADDR
// points. The ID is part of the machine's state, so a failover or switchover does not change it.
type Generation struct {
	p    platform.Platform
	acpi *ACPI
	id   GenerationID
	page uint64
	// running is true from Activate until the next load. The guest is then notified of a change immediately.
	running bool
	// loaded is true between a load and Activate. notifyPending is true if the ID changed in that time, while the guest
	// remembers the old one.
	loaded, notifyPending bool
}

// NewGeneration creates the device. The caller holds the device lock.
func NewGeneration(p platform.Platform, acpi *ACPI, id GenerationID) (*Generation, error) {
	if !p.RAM().Contains(platform.GenerationPage, uint64(len(id))) {
		return nil, fmt.Errorf("place the generation ID: %w", memory.ErrRange)
	}
	return &Generation{p: p, acpi: acpi, id: id, page: platform.GenerationPage}, nil
}

// Move places the ID in another page of RAM. It is part of the machine's configuration.
func (g *Generation) Move(page uint64) { g.page = page }

// Set changes the ID. A guest that is running, or resumes from a loaded state, is notified by a general-purpose event.
// The caller holds the device lock.
func (g *Generation) Set(id GenerationID) {
	if id == g.id {
		return
	}
	g.id, g.notifyPending = id, g.loaded
	if g.running {
		g.writeID()
		g.acpi.RaiseGPE(platform.GPEGeneration)
	}
}

// writeID writes the ID to guest memory unless it is already there, so that the page is not dirtied needlessly.
func (g *Generation) writeID() {
	var now GenerationID
	// The page existed when the device was created, and RAM never shrinks.
	if g.p.RAM().Read(g.page, now[:]) == nil && now != g.id {
		_ = g.p.RAM().Write(g.page, g.id[:])
	}
}

// Activate implements platform.Activator.
func (g *Generation) Activate() error {
	g.writeID()
	if g.notifyPending {
		g.acpi.RaiseGPE(platform.GPEGeneration)
	}
	g.running, g.loaded, g.notifyPending = true, false, false
	return nil
}

// Reset implements platform.Resetter. The ID stays, because a rebooted guest is the same generation.
func (g *Generation) Reset() { g.running, g.loaded, g.notifyPending = false, false, false }

// StateID implements platform.Stateful.
func (g *Generation) StateID() string { return "generation0" }

// StateVersion implements platform.Stateful.
func (g *Generation) StateVersion() uint16 { return 1 }

// SaveState implements platform.Stateful.
func (g *Generation) SaveState(b []byte) []byte { return append(b, g.id[:]...) }

// RestoreState implements platform.Stateful.
func (g *Generation) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	var id GenerationID
	r.ReadInto(id[:])
	if err := r.Done(); err != nil {
		return err
	}
	g.id, g.running, g.loaded, g.notifyPending = id, false, true, false
	return nil
}

// IsZero reports whether the ID was never set.
func (id GenerationID) IsZero() bool { return bytes.Equal(id[:], make([]byte, len(id))) }
