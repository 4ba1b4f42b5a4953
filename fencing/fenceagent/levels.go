package fenceagent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Bank is a group of devices that power one machine together, such as those of two power supplies. The machine is off
// only while all of them are.
type Bank []Device

// Levels are ways to switch a machine's power, in the order in which they are tried. If one fails, the next is tried.
type Levels []Bank

// Check reports everything that keeps the devices from being used.
func (l Levels) Check() error {
	var errs []error
	for i, b := range l {
		if len(b) == 0 {
			errs = append(errs, fmt.Errorf("level %d has no device", i+1))
		}
		for j, d := range b {
			err := d.Check()
			if err != nil && len(l)+len(b) > 2 {
				err = fmt.Errorf("level %d, device %d: %w", i+1, j+1, err)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Name is for people and for the event log: the agents' paths.
func (l Levels) Name() string {
	var levels []string
	for _, b := range l {
		var paths []string
		for _, d := range b {
			paths = append(paths, d.Path)
		}
		levels = append(levels, strings.Join(paths, " + "))
	}
	return strings.Join(levels, ", then ")
}

// elsewhere are agents that cut a machine off from a network or a disk, or only check something. The machine keeps
// running.
var elsewhere = []string{
	"fence_ack_manual", "fence_aws_vpc", "fence_aws_vpc_net", "fence_brocade", "fence_cisco_mds", "fence_compute", "fence_crosslink", "fence_evacuate", "fence_heuristics_ping",
	"fence_ifmib", "fence_mpath", "fence_sanbox2", "fence_scsi",
}

// CutPower says whether all of the devices switch power: only then is a machine off when they say so.
func (l Levels) CutPower() bool {
	return !slices.ContainsFunc(slices.Concat(l...), func(d Device) bool { return slices.Contains(elsewhere, filepath.Base(d.Path)) })
}

// Cut switches the machine off, and returns nil only once all devices of a level have said at the same time that it is.
func (l Levels) Cut(ctx context.Context) error {
	return l.first(ctx, func(b Bank) (bool, error) {
		err := b.cut(ctx)
		return err == nil, err
	})
}

// Cycle switches the machine off and on again. off says that it was confirmed to be off in between.
func (l Levels) Cycle(ctx context.Context) (off bool, err error) {
	err = l.first(ctx, func(b Bank) (bool, error) {
		if err := b.cut(ctx); err != nil {
			return false, err
		}
		off = true
		return true, b.each(func(d Device) error { return d.Raise(ctx) })
	})
	return off, err
}

// Status asks for the machine's power.
func (l Levels) Status(ctx context.Context) (power Power, err error) {
	err = l.first(ctx, func(b Bank) (bool, error) {
		var err error
		power, err = b.status(ctx)
		return err == nil, err
	})
	return power, err
}

// first tries one level after the other until one is done.
func (l Levels) first(ctx context.Context, try func(Bank) (done bool, err error)) error {
	var errs []error
	for _, b := range l {
		done, err := try(b)
		if done {
			return err
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}

// cut has all devices switch off side by side. One may have been switched on again while another was still at it, so all are asked
// once more at the end.
func (b Bank) cut(ctx context.Context) error {
	if err := b.each(func(d Device) error { return d.Cut(ctx) }); err != nil || len(b) == 1 {
		return err
	}
	switch is, err := b.status(ctx); {
	case err != nil:
		return err
	case is != PowerOff:
		return fmt.Errorf("%w to be off: one of its devices was switched on again", ErrNotVerified)
	}
	return nil
}

func (b Bank) status(ctx context.Context) (Power, error) {
	var mu sync.Mutex
	power := PowerOff
	err := b.each(func(d Device) error {
		is, err := d.Status(ctx)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && is == PowerOn {
			power = PowerOn
		}
		return err
	})
	if err != nil && power != PowerOn { // one device that is on is enough
		return "", err
	}
	return power, nil
}

// each does the same with all devices at once.
func (b Bank) each(do func(Device) error) error {
	errs := make([]error, len(b))
	var wg sync.WaitGroup
	for i, d := range b {
		wg.Go(func() { errs[i] = do(d) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
