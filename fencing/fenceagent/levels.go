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

// Bank is a group of devices that power one host together, such as those of two power supplies. The host is off only
// while all of them are.
type Bank []Device

// Levels are alternative ways to switch a host's power. If one fails, the next is tried.
type Levels []Bank

// Check returns all errors in the devices' configuration.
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

// Name lists the agents' paths, for messages and the event log.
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

// nonPowerAgents cut a host off from a network or a disk, or only check something. The host keeps running.
var nonPowerAgents = []string{
	"fence_ack_manual", "fence_aws_vpc", "fence_aws_vpc_net", "fence_brocade", "fence_cisco_mds", "fence_compute", "fence_crosslink", "fence_evacuate", "fence_heuristics_ping",
	"fence_ifmib", "fence_mpath", "fence_sanbox2", "fence_scsi",
}

// CutPower reports whether all devices switch power. Only then does their "off" mean that the host is off.
func (l Levels) CutPower() bool {
	return !slices.ContainsFunc(slices.Concat(l...), func(d Device) bool { return slices.Contains(nonPowerAgents, filepath.Base(d.Path)) })
}

// PowerOff switches the host off. It returns nil only once all devices of a level have reported off at the same time.
func (l Levels) PowerOff(ctx context.Context) error {
	return l.first(ctx, func(b Bank) (bool, error) {
		err := b.powerOff(ctx)
		return err == nil, err
	})
}

// Cycle switches the host off and on again. off is true if it was confirmed to be off in between.
func (l Levels) Cycle(ctx context.Context) (off bool, err error) {
	err = l.first(ctx, func(b Bank) (bool, error) {
		if err := b.powerOff(ctx); err != nil {
			return false, err
		}
		off = true
		return true, b.each(func(d Device) error { return d.PowerOn(ctx) })
	})
	return off, err
}

// Status queries the host's power state.
func (l Levels) Status(ctx context.Context) (power Power, err error) {
	err = l.first(ctx, func(b Bank) (bool, error) {
		var err error
		power, err = b.status(ctx)
		return err == nil, err
	})
	return power, err
}

// first tries the levels in turn until one is done.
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

// powerOff switches all devices off concurrently. One may have been switched on again before another finished, so all
// are queried once more at the end.
func (b Bank) powerOff(ctx context.Context) error {
	if err := b.each(func(d Device) error { return d.PowerOff(ctx) }); err != nil || len(b) == 1 {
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

// each calls do for all devices concurrently.
func (b Bank) each(do func(Device) error) error {
	errs := make([]error, len(b))
	var wg sync.WaitGroup
	for i, d := range b {
		wg.Go(func() { errs[i] = do(d) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
