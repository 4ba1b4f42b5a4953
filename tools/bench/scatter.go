package bench

import (
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

//go:embed scatter/scatter.elf
var scatterImage []byte

// Guest-physical addresses of the scatter guest's mailbox (scatter/scatter.S has its layout) and of the pages that it
// writes.
const (
	mailbox = 0x200000
	heap    = 0x400000

	// strideBytes spaces the dirty pages out, so that they cannot be copied as one contiguous range.
	strideBytes = 2 * memory.PageSize
)

// scatter is a guest that writes to a configurable number of pages on request.
type scatter struct {
	machine *vmm.Machine
	turn    uint64
	crashed chan platform.PowerEvent
}

// changes describes what the guest writes in one turn.
type changes struct {
	pages              int
	minBytes, maxBytes int // changed in each page, multiples of 8
}

// everyPage and noPage set the initial state of a scatter guest's dirty log.
func everyPage(m *vmm.Machine) error { return m.SetDirtyLogging(true) }
func noPage(m *vmm.Machine) error    { return m.ForgetDirty() }

// newScatter boots a scatter guest. onPause becomes the machine's OnPause callback.
func newScatter(memoryBytes uint64, cpus, maxPages int, initDirtyLog func(*vmm.Machine) error, onPause func(*vmm.Pause) bool) (*scatter, error) {
	g := &scatter{crashed: make(chan platform.PowerEvent, 1)}
	var err error
	g.machine, err = vmm.New(vmm.Config{
		MemoryBytes: memoryBytes, CPUs: cpus, Kernel: scatterImage, OnPause: onPause,
		OnPower: func(e platform.PowerEvent) { g.crashed <- e },
	})
	if err != nil {
		return nil, err
	}
	if err := g.start(maxPages, initDirtyLog); err != nil {
		return nil, errors.Join(err, g.machine.Close())
	}
	return g, nil
}

func (g *scatter) start(maxPages int, initDirtyLog func(*vmm.Machine) error) error {
	m := g.machine
	if err := m.Boot(); err != nil {
		return err
	}
	// Simulate used memory with incompressible data.
	random := rand.NewChaCha8([32]byte{1})
	for i := range maxPages {
		gpa := uint64(heap + i*strideBytes)
		if err := m.RAM().Fill(gpa, memory.PageSize, func(p []byte) error {
			_, err := random.Read(p)
			return err
		}); err != nil {
			return fmt.Errorf("fill the guest's memory: %w", err)
		}
	}
	if err := initDirtyLog(m); err != nil {
		return err
	}
	return m.Start()
}

func (g *scatter) close() error { return g.machine.Close() }

// configure sets what the following turns write.
func (g *scatter) configure(c changes) error {
	le := binary.LittleEndian
	b := le.AppendUint64(nil, heap)
	b = le.AppendUint64(b, strideBytes)
	b = le.AppendUint64(b, uint64(c.pages))
	b = le.AppendUint64(b, uint64(memory.PageSize-c.maxBytes+1))
	b = le.AppendUint64(b, uint64(c.minBytes/8))
	b = le.AppendUint64(b, uint64((c.maxBytes-c.minBytes)/8+1))
	if err := g.machine.RAM().Write(mailbox+16, b); err != nil {
		return fmt.Errorf("fill in the guest's mailbox: %w", err)
	}
	return nil
}

// write makes the guest write once to each page, and waits until it is done.
func (g *scatter) write(ctx context.Context) error {
	g.turn++
	if err := g.machine.RAM().Write(mailbox, binary.LittleEndian.AppendUint64(nil, g.turn)); err != nil {
		return fmt.Errorf("fill in the guest's mailbox: %w", err)
	}
	for {
		v, err := g.machine.RAM().View(mailbox+8, 8)
		if err != nil {
			return err
		}
		if binary.LittleEndian.Uint64(v) == g.turn {
			return nil
		}
		// Poll, because the guest cannot signal: it has no devices, so that its writes are its only cost.
		select {
		case e := <-g.crashed:
			return fmt.Errorf("the guest has stopped: %s", e)
		case <-ctx.Done():
			return fmt.Errorf("the guest does not write: %w", context.Cause(ctx))
		case <-time.After(100 * time.Microsecond):
		}
	}
}
