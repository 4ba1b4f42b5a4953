package config

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/names"
)

const (
	maxLabels = 32
	// maxMemoryMiB is 64 TiB.
	maxMemoryMiB = 1 << 26
)

// Placement describes this host to the scheduler of pool guests.
type Placement struct {
	// Room is the host's server room, for guests whose copies must be in different rooms.
	Room string `toml:"room"`
	// Labels can be required by guests' placement rules.
	Labels []string `toml:"labels,omitempty"`
	// MemoryMiB is the total memory available to guests. The default is the host's memory minus a reserve.
	MemoryMiB int64 `toml:"memory_mib"`
}

// Memory returns the bytes available to guests on a host with total bytes. By default the host reserves a sixteenth, at
// least 1 GiB but no more than half.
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
	if len(p.Labels) > maxLabels {
		errs = append(errs, fmt.Errorf("placement.labels: %d entries, the limit is %d", len(p.Labels), maxLabels))
	}
	for _, l := range p.Labels[:min(len(p.Labels), maxLabels)] {
		if err := names.Label(l); err != nil {
			errs = append(errs, fmt.Errorf("placement.labels: %w", err))
		}
	}
	if p.MemoryMiB < 0 || p.MemoryMiB > maxMemoryMiB {
		errs = append(errs, fmt.Errorf("placement.memory_mib = %d: specify 1 to %d, or omit it", p.MemoryMiB, maxMemoryMiB))
	}
	return errors.Join(errs...)
}
