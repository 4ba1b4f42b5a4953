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

// Start has the guest started from this host's disks by an operator's order, whatever is known of them.
func (k *Supervisor) Start(o reconcile.Order) { k.tell(orderStart{o}) }

// Stop says how the guest that runs here is stopped once its assignment says so: with force at once, or else by force when after is over. 0 leaves the
// guest its own time.
func (k *Supervisor) Stop(force bool, after time.Duration, operator string) {
	k.tell(orderStop{force: force, after: after, operator: operator})
}

// End has the guest that runs here shut down, because this host does and the guest can't go on elsewhere.
func (k *Supervisor) End() { k.tell(orderEnd{}) }

// Retry has a process that could not be started tried again without a pause, as if for the first time.
func (k *Supervisor) Retry() { k.tell(orderRetry{}) }

// Switchover has the guest that runs here exchange roles with its replica.
func (k *Supervisor) Switchover(ctx context.Context) error { return k.do(ctx, k.switchover) }

// TellPrimary gives an order to the process that runs the guest here.
func (k *Supervisor) TellPrimary(ctx context.Context, o ipc.Order) error {
	return k.do(ctx, func() error { return k.tellPrimary(o) })
}

// TellCopy gives an order to the process that holds this host's copy of the guest.
func (k *Supervisor) TellCopy(ctx context.Context, o ipc.Order) error {
	return k.do(ctx, func() error { return k.tellCopy(o) })
}

// BreakProcess has the process fail that holds this host's copy of the guest.
func (k *Supervisor) BreakProcess(ctx context.Context, f ipc.ProcessFault) error {
	return k.do(ctx, func() error { return k.breakProcess(f) })
}

// do carries out an order, and returns what has come of it. The supervisor's loop has no part in it: the file system of a dump may hang, and the
// watchdog resets the host when a loop does.
func (k *Supervisor) do(ctx context.Context, what func() error) error {
	select {
	case <-k.done:
		return errdefs.ErrEnding
	default:
	}
	answer := make(chan error, 1)
	go func() { answer <- what() }()
	select {
	case err := <-answer:
		return err
	case <-k.done:
		return errdefs.ErrEnding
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
		p.Order(ipc.OrderSwitchover)
	}
	return nil
}

// tellPrimary gives an order to the process that runs the guest on this host.
func (k *Supervisor) tellPrimary(o ipc.Order) error {
	a, exists := k.host.guest(k.Guest)
	if !exists || !a.Runs() || a.Primary.Host != k.host.Config.Name {
		return errors.New("the guest is not running on this host")
	}
	p := k.Process(a.Primary)
	if p == nil || !p.Ready() {
		return errors.New("the primary's process can't be reached")
	}
	if o.Kind == ipc.OrderDump {
		if o.EncryptTo = k.host.keys().Current; o.EncryptTo != "" && !p.Follows(ipc.EncryptsMemory) {
			return process.ErrNoEncryption
		}
		return p.Dump(o, k.host.Config.DumpTargets())
	}
	p.Give(o)
	return nil
}

// tellCopy passes an order on to the process that holds this host's copy of the guest.
func (k *Supervisor) tellCopy(o ipc.Order) error {
	p, err := k.CopyHolder()
	if err != nil {
		return err
	}
	p.Give(o)
	return nil
}

// CopyHolder is the process that holds this host's copy of the guest.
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

// breakProcess has the process that holds this host's copy of the guest fail.
func (k *Supervisor) breakProcess(f ipc.ProcessFault) error {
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

// IsCopied says that the guest's process here is busy with a copy of its disks. It makes one at a time, and to wait for that is no failure.
func (h *Host) IsCopied(guest string) bool {
	k := h.kept(guest)
	if k == nil {
		return false
	}
	p, err := k.CopyHolder()
	if err != nil {
		return false
	}
	_, s, _ := p.Said()
	return s.Backup != nil && !s.Backup.Done
}
