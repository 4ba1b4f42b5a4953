package supervisor

import (
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Start starts the guest from this host's disks at an operator's request, whatever their state.
func (k *Supervisor) Start(o reconcile.StartRequest) { k.post(startEvent{o}) }

// Stop sets how the guest that runs here is stopped once its assignment requires that. With force it is stopped at
// once; otherwise it is forced off when after has elapsed. If after is 0, the guest's own timeout applies.
func (k *Supervisor) Stop(force bool, after time.Duration, operator string) {
	k.post(stopEvent{force: force, after: after, operator: operator})
}

// StopWithHost shuts down the guest that runs here, because this host is shutting down and the guest can't continue
// elsewhere.
func (k *Supervisor) StopWithHost() { k.post(hostShutdownEvent{}) }

// Retry resets the backoff for starting a process, so that the next attempt is immediate.
func (k *Supervisor) Retry() { k.post(retryEvent{}) }

// Switchover makes the guest's primary on this host exchange roles with its replica.
func (k *Supervisor) Switchover(ctx context.Context) error { return k.do(ctx, k.switchover) }

// SendToPrimary sends a command to the process that runs the guest here.
func (k *Supervisor) SendToPrimary(ctx context.Context, o ipc.Command) error {
	return k.do(ctx, func() error { return k.sendToPrimary(o) })
}

// SendToCopy sends a command to the process that holds this host's copy of the guest.
func (k *Supervisor) SendToCopy(ctx context.Context, o ipc.Command) error {
	return k.do(ctx, func() error { return k.sendToCopy(o) })
}

// InjectProcessFault kills or hangs the process that holds this host's copy of the guest.
func (k *Supervisor) InjectProcessFault(ctx context.Context, f ipc.ProcessFault) error {
	return k.do(ctx, func() error { return k.injectProcessFault(f) })
}

// do runs an operation and returns its result. It runs outside the supervisor's loop: the file system of a dump may
// hang, and the watchdog resets the host if a loop does.
func (k *Supervisor) do(ctx context.Context, what func() error) error {
	select {
	case <-k.done:
		return errdefs.ErrStopping
	default:
	}
	answer := make(chan error, 1)
	go func() { answer <- what() }()
	select {
	case err := <-answer:
		return err
	case <-k.done:
		return errdefs.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (k *Supervisor) switchover() error {
	a, exists := k.host.guest(k.Guest)
	if !exists || a.Mode != raftstate.Protected || a.Primary.Host != k.host.Config.Name {
		return errors.New("the guest is not protected with its primary on this host")
	}
	p := k.Process(a.Primary)
	if p == nil || !p.Ready() {
		return errors.New("the primary's process can't be reached")
	}
	if !k.PreparesSwitchover() {
		p.SendKind(ipc.CommandSwitchover)
	}
	return nil
}

func (k *Supervisor) sendToPrimary(o ipc.Command) error {
	a, exists := k.host.guest(k.Guest)
	if !exists || !a.Runs() || a.Primary.Host != k.host.Config.Name {
		return errors.New("the guest is not running on this host")
	}
	p := k.Process(a.Primary)
	if p == nil || !p.Ready() {
		return errors.New("the primary's process can't be reached")
	}
	if o.Kind == ipc.CommandDump {
		if o.EncryptTo = k.host.keys().Current; o.EncryptTo != "" && !p.Supports(ipc.CapMemoryEncryption) {
			return process.ErrNoEncryption
		}
		return p.Dump(o, k.host.Config.DumpTargets())
	}
	p.Send(o)
	return nil
}

func (k *Supervisor) sendToCopy(o ipc.Command) error {
	p, err := k.CopyHolder()
	if err != nil {
		return err
	}
	p.Send(o)
	return nil
}

// CopyHolder returns the process that holds this host's copy of the guest.
func (k *Supervisor) CopyHolder() (*process.Process, error) {
	a, exists := k.host.guest(k.Guest)
	if !exists || !a.Runs() {
		return nil, errors.New("the guest is not running")
	}
	processID := a.Primary
	if a.Primary.Host != k.host.Config.Name {
		processID = a.Replica
	}
	if processID.Host != k.host.Config.Name {
		return nil, errors.New("this host holds no copy of the guest")
	}
	p := k.Process(processID)
	if p == nil || !p.Ready() {
		return nil, errors.New("the process that holds the copy can't be reached")
	}
	return p, nil
}

func (k *Supervisor) injectProcessFault(f ipc.ProcessFault) error {
	p, err := k.CopyHolder()
	if err != nil {
		return err
	}
	if f.Kind == ipc.ProcessKilled {
		p.Kill()
		return nil
	}
	return p.Hang(f.For())
}

// BackupRunning reports whether the guest's process here is making a backup. It makes one at a time, and having to wait
// for it is not a failure.
func (h *Host) BackupRunning(guest string) bool {
	k := h.lookup(guest)
	if k == nil {
		return false
	}
	p, err := k.CopyHolder()
	if err != nil {
		return false
	}
	_, s, _ := p.LastReport()
	return s.Backup != nil && !s.Backup.Done
}
