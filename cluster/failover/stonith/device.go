package stonith

import (
	"context"
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/fencing/fenceagent"
)

// open prepares a host's devices. It reads their secrets each time, because a password may have changed. Unusable
// levels are omitted, and described by the error.
func open(c config.FenceDevice) (fenceagent.Levels, error) {
	l, err := c.Open(fenceagent.ReadSecrets)
	err = errors.Join(err, l.Check())
	return slices.DeleteFunc(l, func(b fenceagent.Bank) bool { return fenceagent.Levels{b}.Check() != nil }), err
}

// withoutSecrets returns a host's devices without their secrets.
func withoutSecrets(c config.FenceDevice) fenceagent.Levels {
	l, _ := c.Open(func(string) (map[string]string, error) { return nil, nil })
	return l
}

// agents returns the names of a host's fence agents.
func agents(c config.FenceDevice) string { return withoutSecrets(c).Name() }

// device is the configured way to power off a host.
type device config.FenceDevice

// reboots reports whether the host should be powered on again.
func (c device) reboots() bool { return c.Action == config.FenceActionReboot }

// cutsPower reports whether the devices control the host's power. Others cut it off from a network or a disk, and it
// may keep running.
func (c device) cutsPower() bool { return withoutSecrets(config.FenceDevice(c)).CutPower() }

func (c device) Cut(ctx context.Context) error {
	v, unusable := open(config.FenceDevice(c))
	if len(v) == 0 {
		return unusable
	}
	if err := v.PowerOff(ctx); err != nil {
		return errors.Join(unusable, err)
	}
	return nil
}

func (c device) Cycle(ctx context.Context) (bool, error) {
	v, unusable := open(config.FenceDevice(c))
	if len(v) == 0 {
		return false, unusable
	}
	off, err := v.Cycle(ctx)
	if err != nil {
		err = errors.Join(unusable, err)
	}
	return off, err
}
