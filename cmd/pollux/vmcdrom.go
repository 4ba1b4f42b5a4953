package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/vmm"
)

// cdrom is a CD-ROM drive of "vm run". It holds the medium at path, or is empty.
type cdrom struct {
	path string

	mu   sync.Mutex
	file *os.File // nil if the drive is empty
}

// drives opens the media that the flags name. It returns nil if the guest has no drive.
func (o vmOptions) drives(all ...*cdrom) (config *vmm.DriveConfig, err error) {
	paths := slices.DeleteFunc(slices.Clone(o.cdroms), func(path string) bool { return path == "" })
	spec := raftstate.CDROM{Drive: true, Bus: raftstate.Bus(o.cdromBus)}.WithDefaultBus(bool(o.windows) || o.firmware.kind == raftstate.FirmwareBIOS || len(paths) > 1)
	switch {
	case len(paths) == 0 && o.cdromBus != "":
		return nil, usagef("--cdrom-bus requires --cdrom")
	case len(paths) == 0:
		return nil, nil
	case len(paths) > raftstate.MaxDrives:
		return nil, usagef("--cdrom: %w", errTooManyDrives)
	case len(paths) > len(spec.Discs()):
		return nil, usagef("--cdrom-bus virtio has one drive, but --cdrom is specified twice")
	}
	config = &vmm.DriveConfig{SATA: spec.Bus == raftstate.BusSATA}
	for i, path := range paths {
		all[i].path = path
		if config.Media[i], err = all[i].insert(); err != nil {
			return nil, err
		}
	}
	return config, nil
}

// insert opens the file that is currently at c.path.
func (c *cdrom) insert() (*vmm.Medium, error) {
	f, err := os.Open(c.path)
	if err != nil {
		return nil, fmt.Errorf("--cdrom: %w", err)
	}
	m, err := vmm.OpenMedium(f)
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("--cdrom: %w", err)
	}
	c.file = f
	return m, nil
}

// drive is the part of vmm.Machine that changes media.
type drive interface {
	SetMedium(drive int, m *vmm.Medium) error
}

// toggle ejects the medium from the first drive, or inserts it if the drive is empty. It returns a message for the
// user.
func (c *cdrom) toggle(m drive) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if before := c.file; before != nil {
		if err := errors.Join(m.SetMedium(0, nil), before.Close()); err != nil {
			return err.Error()
		}
		c.file = nil
		return "the drive is empty; press the same key to insert " + textfmt.Text(c.path) + " again"
	}
	medium, err := c.insert()
	if err == nil {
		err = m.SetMedium(0, medium)
	}
	if err != nil {
		return err.Error()
	}
	return textfmt.Text(c.path) + " is in the drive"
}

// Close closes the medium's file.
func (c *cdrom) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.file == nil {
		return nil
	}
	return c.file.Close()
}
