// Package orders brings an operator's order about a guest to the host that has to carry it out, and has the guest's keeper carry it out there.
//
// Invariants. An order that another member passes on is checked here again: who has signed it, what that user may do, and whether the event log
// has to have it first. A host obeys an order only once its own log has come to where the order was given.
package orders

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/backupjobs"
	"github.com/pollux-ha/pollux/cluster/guests/drills"
	"github.com/pollux-ha/pollux/cluster/guests/evacuation"
	"github.com/pollux-ha/pollux/cluster/guests/restores"
	"github.com/pollux-ha/pollux/cluster/host/keeper"
	"github.com/pollux-ha/pollux/cluster/host/keeper/plan"
	"github.com/pollux-ha/pollux/cluster/judge"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/operators"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/base/opinfo"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

// Parts are what a Desk gets from its daemon.
type Parts struct {
	Config     *config.Config
	Role       pki.Role // the daemon's own
	Node       *consensus.Node
	Keepers    *keeper.Host
	Evacuation *evacuation.Evacuation
	Backups    *backupjobs.Jobs
	Drills     *drills.Drills
	Peers      *peers.Client
	Log        *operators.Log
	Signatures *operators.Signatures
	Done       <-chan struct{} // closed when the daemon ends
}

// Desk takes orders for the guests of all hosts.
type Desk struct{ p Parts }

// New makes a Desk.
func New(p Parts) *Desk { return &Desk{p} }

var orderCall = operators.Call[Order]{Name: "order", Roles: Order.roles}

// Give brings an order to a host. It returns when the host has taken the order; some orders are done by then, others only begun.
func (d *Desk) Give(ctx context.Context, host string, o Order) error {
	if host == d.p.Config.Name {
		return d.obey(ctx, o)
	}
	if a, exists := d.p.Node.Guest(o.Guest); exists {
		o.Term = a.Term
	}
	err := orderCall.Send(ctx, d.p.Signatures, d.p.Peers.Tell, host, o, &struct{}{})
	if m, ok := d.p.Node.Member(host); ok && err != nil && m.Level < 3 { // until level 3
		err = fmt.Errorf("%w (it runs an earlier version, which may not support the operation: upgrade it first)", err)
	}
	return err
}

// Answer carries out an order that another member passes on.
func (d *Desk) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	o, g, err := orderCall.Receive(d.p.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	info := opinfo.Of(o.Kind)
	if !info.Is(opinfo.Forwarded) {
		return nil, refusal.NoOrder(o.Kind)
	}
	if err := d.ready(ctx, o); err != nil {
		return nil, err
	}
	if _, err := d.p.Node.Find(o.Guest); err != nil {
		return nil, err
	}
	if err := d.p.Log.RecordFor(ctx, g, o.Guest, o.Kind, o.Detail(), !info.Is(opinfo.Urgent)); err != nil {
		return nil, err
	}
	o.Operator = g.Actor()
	return struct{}{}, d.obey(ctx, o)
}

// ready waits until this host can carry the order out.
func (d *Desk) ready(ctx context.Context, o Order) error {
	if d.p.Role != pki.RoleHost {
		return refusal.ErrNoGuests
	}
	err := d.p.Node.WaitApplied(ctx, o.Index)
	if err == nil {
		err = d.p.Node.WaitTerm(ctx, o.Guest, o.Term)
	}
	if err != nil {
		return refusal.Behind(err)
	}
	return nil
}

func (d *Desk) obey(ctx context.Context, o Order) error {
	if err := d.ready(ctx, o); err != nil {
		return err
	}
	k := d.p.Keepers.Keeper(o.Guest)
	switch o.Kind {
	case Start:
		k.Start(plan.Order{Loss: o.Loss, Operator: o.Operator, Inconsistent: o.Inconsistent})
	case Stop:
		k.Stop(o.Force, time.Duration(o.AfterSeconds*float64(time.Second)), o.Operator)
	case StartNow:
		k.StartNow()
		k.Retry()
	case Protect:
		k.Retry()
	case Switchover:
		_, err := d.p.Evacuation.SwitchOver(ctx, o.Guest, evacuation.Request{Task: o.Task, Restart: o.Restart, Purpose: judge.Switchover})
		return err
	case Drill:
		if o.Drill == nil {
			return refusal.NoOrder(o.Kind)
		}
		return d.p.Drills.Begin(ctx, o.Guest, o.DrillID, *o.Drill)
	case StopDrill:
		d.p.Log.Stopping(ctx, o.Guest, o.Operator, Drill)
		return d.p.Drills.Stop(ctx, o.Guest, o.Operator)
	case Balloon:
		return k.TellPrimary(ctx, link.Order{Kind: link.OrderBalloon, MemoryBytes: o.MemoryBytes})
	case link.OrderDump:
		return d.dump(ctx, k, o.Path)
	case link.OrderReset, link.OrderRelease, link.OrderSuspend:
		return k.TellPrimary(ctx, link.Order{Kind: o.Kind, Path: o.Path})
	case link.OrderBackup, BackupSeries:
		return d.p.Backups.ByHand(ctx, restores.BackupOrder{Guest: o.Guest, Directory: o.Path, Raw: o.Kind != BackupSeries, NoFreeze: o.NoFreeze, AllowUnencrypted: o.AllowUnencrypted, Job: o.Job, Operator: o.Operator})
	case link.OrderBackupStop:
		d.p.Log.Stopping(ctx, o.Guest, o.Operator, link.OrderBackup)
		return d.p.Backups.StopHere(ctx, o.Guest, o.Operator)
	case link.OrderExportStop:
		d.p.Log.Stopping(ctx, o.Guest, o.Operator, link.OrderExport)
		return k.TellCopy(ctx, link.Order{Kind: o.Kind, Why: "it was cancelled by a user"})
	case link.OrderDamage, link.OrderDiskFault, link.OrderLinkFault:
		if o.Damage == nil && o.DiskFault == nil && o.LinkFault == nil {
			return refusal.NoOrder(o.Kind)
		}
		if o.LinkFault != nil {
			if err := o.LinkFault.Check(len(d.p.Config.ReplicationAddresses)); err != nil {
				return fmt.Errorf("%w: %s: %w", refusal.ErrRefused, d.p.Config.Name, err)
			}
		}
		return k.TellCopy(ctx, link.Order{Kind: o.Kind, Damage: o.Damage, DiskFault: o.DiskFault, LinkFault: o.LinkFault})
	case link.OrderProcessFault:
		if o.ProcessFault == nil {
			return refusal.NoOrder(o.Kind)
		}
		if err := o.ProcessFault.Check(); err != nil {
			return fmt.Errorf("%w: %w", refusal.ErrRefused, err)
		}
		return k.BreakProcess(ctx, *o.ProcessFault)
	default:
		return refusal.NoOrder(o.Kind)
	}
	return nil
}

// dump starts a memory dump, and follows it as a task.
func (d *Desk) dump(ctx context.Context, k *keeper.Keeper, path string) error {
	p, err := k.CopyHolder()
	if err == nil {
		err = k.TellPrimary(ctx, link.Order{Kind: link.OrderDump, Path: path})
	}
	if err != nil {
		return err
	}
	d.p.Log.Start(ctx, activity.Dump.Task(link.OrderDump, k.Guest, "")).Follow(d.p.Done, func() (bool, error) {
		switch _, s, _ := p.Said(); {
		case s.Dump != nil && s.Dump.Path != path:
			return false, fmt.Errorf("%w: the next dump began before the result was seen", refusal.ErrTimeout)
		case s.Dump != nil && s.Dump.Error != "":
			return false, errors.New(s.Dump.Error)
		case s.Dump != nil && s.Dump.Done:
			return true, nil
		case k.Process(p.Party) == nil:
			return false, errors.New("the guest's process has exited")
		}
		return false, nil
	})
	return nil
}
