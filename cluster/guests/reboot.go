package guests

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// CheckReboot refuses a reboot, also if the guest is known not to start again with its pending hardware changes.
func (c *Control) CheckReboot(ctx context.Context, a raftstate.Assignment) error {
	if why := a.CanReboot(); why != "" {
		return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	if c.StopBlocked(a) != nil {
		return fmt.Errorf("%w: the guest's host %s is not responding", errdefs.ErrUnreachable, a.Primary.Host)
	}
	if err := cmp.Or(c.CheckBooted(ctx, a), c.p.checkNotInMaintenance(a.Primary.Host)); err != nil {
		return err
	}
	a.Spec = a.Next()
	if why := c.p.Hosts.StartBlocker(ctx, a, a.Primary.Host); why != "" {
		return fmt.Errorf("%w: the guest would not start again: %s", errdefs.ErrRefused, why)
	}
	return nil
}

// Reboot requests a shutdown and a start. It does not wait for them. inTurn is StartOptions.InTurn.
func (c *Control) Reboot(ctx context.Context, name, operator string, inTurn bool) error {
	if err := c.p.Log.Record(ctx, operator, name, "reboot", nil); err != nil {
		return err
	}
	v, err := c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetDesired, Guest: name, Desired: raftstate.DesiredRunning, Reboot: true, Operator: operator})
	if err == nil && !inTurn {
		c.p.startNow(ctx, name, v.Index, false)
	}
	return err
}
