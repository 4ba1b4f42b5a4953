package lab

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Create makes a guest: `pollux guest create NAME ARGS`, on the first host that has power.
func (c *Cluster) Create(ctx context.Context, name string, args ...string) error {
	create := []string{"guest", "create", name}
	if mode := os.Getenv(ModeVariable); mode != "" {
		create = append(create, "--mode", mode)
	}
	_, err := c.operate(ctx, append(create, args...)...)
	return err
}

// Start starts a guest and waits until it runs.
func (c *Cluster) Start(ctx context.Context, name string) error {
	_, err := c.operate(ctx, "guest", "start", name, "--wait", c.lab.Long(2*time.Minute).String())
	return err
}

// Stop stops a guest by its power button, or at once.
func (c *Cluster) Stop(ctx context.Context, name string, force bool) error {
	args := []string{"guest", "stop", name, "--wait", c.lab.Long(3 * time.Minute).String()}
	if force {
		args = append(args, "--force", "--yes")
	}
	_, err := c.operate(ctx, args...)
	return err
}

// Switchover exchanges primary and replica, and returns once the guest runs on the host that held its copy. If a host
// stalled at the wrong time, it waits and retries.
func (c *Cluster) Switchover(ctx context.Context, name string) error {
	began, err := c.Wait(ctx, name, "is protected", protected)
	if err != nil {
		return err
	}
	return until(ctx, name+" runs on "+began.Replica, 250*time.Millisecond, func() (bool, error) {
		g, err := c.Wait(ctx, name, "is protected", protected)
		if err != nil || g.Primary == began.Replica {
			return err == nil, err
		}
		_, err = c.operate(ctx, "guest", "switchover", name, "--wait", c.lab.Long(2*time.Minute).String())
		return err == nil, err
	})
}

func protected(g *console.Guest) bool {
	if g.Spec.Mode == raftstate.Mirror {
		return g.State == ipc.ModeMirrored
	}
	return g.State == "protected"
}

// Status is the guest's, as the witness knows it.
func (c *Cluster) Status(ctx context.Context, name string) (*console.Guest, error) {
	return c.watcher.Guest(ctx, name)
}

// ClusterStatus is the cluster's, as the witness knows it.
func (c *Cluster) ClusterStatus(ctx context.Context) (*console.ClusterStatus, error) {
	return c.watcher.Status(ctx)
}

// Sites are the other sites, as the witness knows them.
func (c *Cluster) Sites(ctx context.Context) ([]console.Site, error) { return c.watcher.Sites(ctx) }

// Events are a host's events of a guest, oldest first.
func (c *Cluster) Events(ctx context.Context, h *Host, guest string) ([]console.Event, error) {
	out, err := c.Pollux(ctx, h, "events", "--guest", guest, "--all", "-o", "json") // the released version has no --member
	if err != nil {
		return nil, err
	}
	all, err := decodeLines[console.Event](out)
	return slices.DeleteFunc(all, func(e console.Event) bool { return e.Host != h.Name }), err
}

// Wait waits until the guest's status is as wanted.
func (c *Cluster) Wait(ctx context.Context, name, what string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	var found *console.Guest
	err := until(ctx, "guest "+name+" "+what, 250*time.Millisecond, func() (bool, error) {
		asked, cancel := context.WithTimeout(ctx, c.lab.Long(waitTimeout))
		defer cancel()
		g, err := c.Status(asked, name)
		if err != nil {
			return false, err
		}
		found = g
		return wanted(g), fmt.Errorf("it is %s (%s), primary %q, replica %q, term %d", g.State, g.Detail, g.Primary, g.Replica, g.Term)
	})
	return found, err
}

// WaitProtected waits until the guest is protected.
func (c *Cluster) WaitProtected(ctx context.Context, name string) error {
	_, err := c.Wait(ctx, name, "is protected", protected)
	return err
}

// WaitPrimary waits until the guest runs on a host.
func (c *Cluster) WaitPrimary(ctx context.Context, name string, h *Host) error {
	_, err := c.Wait(ctx, name, "runs on "+h.Name, func(g *console.Guest) bool {
		return g.Primary == h.Name && (protected(g) || g.State == "unprotected" || g.State == "solo" || g.State == "syncing" || g.State == "mirrored")
	})
	return err
}

// Address waits until a guest's first NIC has its address on the LAN.
func (c *Cluster) Address(ctx context.Context, name string) (net.IP, error) {
	g, err := c.Status(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(g.Spec.Nets) == 0 {
		return nil, fmt.Errorf("guest %s has no NIC", name)
	}
	return c.lab.Lease(ctx, g.Spec.Nets[0].MAC)
}

// Console is what a guest has written to its serial console, as far as a host has it.
func (c *Cluster) Console(ctx context.Context, h *Host, name string) (string, error) {
	out, err := h.Exec(ctx, "cat", StateDir+"/guests/"+name+"/console.log")
	return strings.ReplaceAll(out, "\r", ""), err
}
