package config

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/names"
)

const (
	labelsMax = 32
	// memoryMiBMax is 64 TiB.
	memoryMiBMax = 1 << 26
)

// Placement is what this host is to the guests of the pool.
type Placement struct {
	// Room is where it stands, for guests whose copies are to be in two rooms.
	Room string `toml:"room"`
	// Labels are what guests' rules may ask for.
	Labels []string `toml:"labels,omitempty"`
	// MemoryMiB is how much its guests may take in all. Left out: what it has, less a share for itself.
	MemoryMiB int64 `toml:"memory_mib"`
}

// Memory is how many bytes guests may take on a host that has so many. The host keeps a sixteenth and at least 1 GiB, but no more than half.
func (p Placement) Memory(total uint64) uint64 {
	if p.MemoryMiB > 0 {
		return uint64(p.MemoryMiB) << 20
	}
	return total - min(max(total/16, 1<<30), total/2)
}

func (p Placement) validate() error {
	var errs []error
	if err := names.Label(p.Room); p.Room != "" && err != nil {
		errs = append(errs, fmt.Errorf("placement.room: %w", err))
	}
	if len(p.Labels) > labelsMax {
		errs = append(errs, fmt.Errorf("placement.labels: %d entries, the limit is %d", len(p.Labels), labelsMax))
	}
	for _, l := range p.Labels[:min(len(p.Labels), labelsMax)] {
		if err := names.Label(l); err != nil {
			errs = append(errs, fmt.Errorf("placement.labels: %w", err))
		}
	}
	if p.MemoryMiB < 0 || p.MemoryMiB > memoryMiBMax {
		errs = append(errs, fmt.Errorf("placement.memory_mib = %d: specify 1 to %d, or omit it", p.MemoryMiB, memoryMiBMax))
	}
	return errors.Join(errs...)
}
