// Package dispatch routes an operator's request about a guest to the responsible host, where the guest's supervisor
// executes it.
//
// Invariants: A request that another member forwards is checked again here: its signature, the user's permissions, and
// whether it must be in the event log first. A host executes a request only once it has applied the log up to the point
// at which the request was made.
package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Evacuation  *evacuation.Evacuation
	Backups     *backupjobs.Jobs
	Drills      *drillrunner.Drills
	Peers       *peers.Client
	Log         *operations.Log
	Signatures  *operations.Signatures
	Done        <-chan struct{} // closed when the daemon ends
}

// Dispatcher routes requests for the guests of all hosts.
type Dispatcher struct{ deps Deps }

// New returns a Dispatcher.
func New(p Deps) *Dispatcher { return &Dispatcher{p} }

var requestCall = operations.Call[Request]{Name: "order", Roles: Request.roles}

// Send delivers a request to a host, and returns when the host has accepted it. Some requests are complete by then,
// others only started.
func (d *Dispatcher) Send(ctx context.Context, host string, o Request) error {
	if host == d.deps.Config.Name {
		return d.execute(ctx, o)
	}
	if a, exists := d.deps.Node.Guest(o.Guest); exists {
		o.Term = a.Term
	}
	return requestCall.Send(ctx, d.deps.Signatures, d.deps.Peers.Command, host, o, &struct{}{})
}

// Answer executes a request that another member has forwarded.
func (d *Dispatcher) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	o, g, err := requestCall.Receive(d.deps.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	info := opinfo.Of(o.Kind)
	if !info.Is(opinfo.Forwarded) {
		return nil, errdefs.UnknownOperation(o.Kind)
	}
	if err := d.waitReady(ctx, o); err != nil {
		return nil, err
	}
	if _, err := d.deps.Node.Find(o.Guest); err != nil {
		return nil, err
	}
	if err := d.deps.Log.RecordFor(ctx, g, o.Guest, o.Kind, o.Detail(), !info.Is(opinfo.Urgent)); err != nil {
		return nil, err
	}
	o.Operator = g.Actor()
	return struct{}{}, d.execute(ctx, o)
}

// waitReady waits until this host can execute the request.
func (d *Dispatcher) waitReady(ctx context.Context, o Request) error {
	if d.deps.Role != pki.RoleHost {
		return errdefs.ErrNoGuests
	}
	err := d.deps.Node.WaitApplied(ctx, o.Index)
	if err == nil {
		err = d.deps.Node.WaitTerm(ctx, o.Guest, o.Term)
	}
	if err != nil {
		return errdefs.Behind(err)
	}
	return nil
}

func (d *Dispatcher) execute(ctx context.Context, o Request) error {
	if err := d.waitReady(ctx, o); err != nil {
		return err
	}
	k := d.deps.Supervisors.Supervisor(o.Guest)
	switch o.Kind {
	case Start:
		k.Start(reconcile.StartRequest{Loss: o.Loss, Operator: o.Operator, Inconsistent: o.Inconsistent})
	case Stop:
		k.Stop(o.Force, time.Duration(o.AfterSeconds*float64(time.Second)), o.Operator)
	case StartNow:
		k.StartNow()
		k.Retry()
	case Rename:
		a, err := d.deps.Node.Find(o.Guest)
		if err != nil {
			return err
		}
		return disks.Claim(d.deps.Config, a)
	case Protect:
		k.Retry()
	case Switchover:
		_, err := d.deps.Evacuation.SwitchOver(ctx, o.Guest, evacuation.Request{Task: o.Task, Restart: o.Restart, Purpose: eligibility.Switchover})
		return err
	case Drill:
		if o.Drill == nil {
			return errdefs.UnknownOperation(o.Kind)
		}
		return d.deps.Drills.Begin(ctx, o.Guest, o.DrillID, *o.Drill)
	case StopDrill:
		d.deps.Log.Stopping(ctx, o.Guest, o.Operator, Drill)
		return d.deps.Drills.Stop(ctx, o.Guest, o.Operator)
	case Balloon:
		return k.SendToPrimary(ctx, ipc.Command{Kind: ipc.CommandBalloon, MemoryBytes: o.MemoryBytes})
	case ipc.CommandDump:
		return d.dump(ctx, k, o.Path)
	case ipc.CommandReset, ipc.CommandRelease, ipc.CommandSuspend:
		return k.SendToPrimary(ctx, ipc.Command{Kind: o.Kind, Path: o.Path})
	case ipc.CommandBackup, BackupSeries:
		return d.deps.Backups.StartManual(ctx, diskjobs.BackupRequest{Guest: o.Guest, Directory: o.Path, Raw: o.Kind != BackupSeries, NoFreeze: o.NoFreeze, AllowUnencrypted: o.AllowUnencrypted, Job: o.Job, Operator: o.Operator})
	case ipc.CommandBackupStop:
		d.deps.Log.Stopping(ctx, o.Guest, o.Operator, ipc.CommandBackup)
		return d.deps.Backups.StopLocal(ctx, o.Guest, o.Operator)
	case ipc.CommandExportStop:
		d.deps.Log.Stopping(ctx, o.Guest, o.Operator, ipc.CommandExport)
		return k.SendToCopy(ctx, ipc.Command{Kind: o.Kind, Reason: "it was cancelled by a user"})
	case ipc.CommandDamage, ipc.CommandDiskFault, ipc.CommandLinkFault:
		if o.Damage == nil && o.DiskFault == nil && o.LinkFault == nil {
			return errdefs.UnknownOperation(o.Kind)
		}
		if o.LinkFault != nil {
			if err := o.LinkFault.Check(len(d.deps.Config.ReplicationAddresses)); err != nil {
				return fmt.Errorf("%w: %s: %w", errdefs.ErrRefused, d.deps.Config.Name, err)
			}
		}
		return k.SendToCopy(ctx, ipc.Command{Kind: o.Kind, Damage: o.Damage, DiskFault: o.DiskFault, LinkFault: o.LinkFault})
	case ipc.CommandProcessFault:
		if o.ProcessFault == nil {
			return errdefs.UnknownOperation(o.Kind)
		}
		if err := o.ProcessFault.Check(); err != nil {
			return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
		}
		return k.InjectProcessFault(ctx, *o.ProcessFault)
	default:
		return errdefs.UnknownOperation(o.Kind)
	}
	return nil
}

// dump starts a memory dump, and follows it as a task.
func (d *Dispatcher) dump(ctx context.Context, k *supervisor.Supervisor, path string) error {
	p, err := k.CopyHolder()
	if err == nil {
		err = k.SendToPrimary(ctx, ipc.Command{Kind: ipc.CommandDump, Path: path})
	}
	if err != nil {
		return err
	}
	d.deps.Log.Start(ctx, tasks.Dump.Task(ipc.CommandDump, k.Guest, "")).Follow(d.deps.Done, func() (bool, error) {
		switch _, s, _ := p.LastReport(); {
		case s.Dump != nil && s.Dump.Path != path:
			return false, fmt.Errorf("%w: the next dump began before the result was seen", errdefs.ErrTimeout)
		case s.Dump != nil && s.Dump.Error != "":
			return false, errors.New(s.Dump.Error)
		case s.Dump != nil && s.Dump.Done:
			return true, nil
		case k.Process(p.ProcessID) == nil:
			return false, errors.New("the guest's process has exited")
		}
		return false, nil
	})
	return nil
}
