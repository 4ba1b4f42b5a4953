package guests

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// minBalloon is the minimum memory that ballooning leaves a guest, in bytes. Any stock kernel runs in it.
const minBalloon = 64 << 20

// replicaStopTimeout limits how long a stop waits for the replica's host to accept the request.
const replicaStopTimeout = 3 * time.Second

// Control starts, stops and resets guests, and switches them over to their replicas.
type Control struct{ p Deps }

// NewControl returns a Control.
func NewControl(p Deps) *Control { return &Control{p} }

// StartOptions are the options of Start.
type StartOptions struct {
	Host     string
	Loss     string
	HostsOff []string
	// Inconsistent extends Loss to a copy whose blocks are from different points in time.
	Inconsistent bool
	Operator     string
	// InTurn makes the guest wait for those that it starts after, as after a power cut.
	InTurn bool
}

// CheckStart returns an error if a guest can't be started with these options.
func (c *Control) CheckStart(name string, o StartOptions) error {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return err
	}
	if o.Loss == "" && (o.Host != "" || len(o.HostsOff) > 0) {
		return fmt.Errorf("%w: a host can only be chosen when accepting data loss; otherwise the guest starts where its current disk is (%s)", errdefs.ErrRefused, a.CurrentDisk.Host)
	}
	if o.Loss == "" {
		if a.Runs() || a.Suspended.Active() {
			return nil
		}
		return c.p.checkNotInMaintenance(c.Starter(a))
	}
	if a.Suspended.Active() {
		return fmt.Errorf("%w: the guest is suspended, and resumes without a loss on any host that has its memory and disks. It boots only after `pollux guest discard-memory %s`",
			errdefs.ErrRefused, textfmt.Shell(name))
	}
	if !slices.Contains(a.Spec.Hosts, o.Host) {
		return fmt.Errorf("%w: specify the host whose disk copy to use, one of %v", errdefs.ErrRefused, a.Spec.Hosts)
	}
	if slices.Contains(o.HostsOff, o.Host) {
		return fmt.Errorf("%w: %s can't be off and start the guest", errdefs.ErrRefused, o.Host)
	}
	for _, p := range []raftstate.ProcessID{a.Primary, a.Replica} {
		if a.Runs() && !p.IsZero() && !a.IsGone(p) && p.Host != o.Host && !slices.Contains(o.HostsOff, p.Host) {
			return fmt.Errorf("%w: %v may still have the guest in its memory; confirm that %s is off, but only if it is", errdefs.ErrRefused, p, p.Host)
		}
	}
	return nil
}

// checkNotInMaintenance refuses to start a guest on a host that is in maintenance, and may be switched off at any time.
func (p *Deps) checkNotInMaintenance(host string) error {
	if m, is := p.Quarantine.Maintenance(host); is {
		return fmt.Errorf("%w: the guest would start on %s, and %s", errdefs.ErrRefused, host, m.Text())
	}
	return nil
}

// Start sets the guest's desired state to running. It does not wait until the guest runs.
func (c *Control) Start(ctx context.Context, name string, o StartOptions) error {
	if err := c.CheckStart(name, o); err != nil {
		return err
	}
	detail := map[string]any{}
	if o.Loss != "" {
		detail = map[string]any{"accepted_loss": o.Loss, "host": o.Host, "hosts_off": o.HostsOff, "inconsistent": o.Inconsistent}
	}
	if err := c.p.Log.Record(ctx, o.Operator, name, "start", detail); err != nil {
		return err
	}
	if o.Loss != "" {
		if err := c.declareOff(ctx, name, o); err != nil {
			return err
		}
	}
	before, _ := c.p.Node.Guest(name)
	v, err := c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetDesired, Guest: name, Desired: raftstate.DesiredRunning, Operator: o.Operator})
	if err != nil {
		return err
	}
	if o.Loss == "" {
		if !o.InTurn || len(before.Spec.StartAfter) == 0 {
			c.p.startNow(ctx, name, v.Index, before.Desired == raftstate.DesiredRunning && !before.Runs())
		}
		return nil
	}
	return c.p.send(ctx, o.Host, dispatch.Request{Kind: dispatch.Start, Guest: name, Loss: o.Loss, Inconsistent: o.Inconsistent, Operator: o.Operator, Index: v.Index})
}

// declareOff records the operator's assertion that hosts are off.
func (c *Control) declareOff(ctx context.Context, name string, o StartOptions) error {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return err
	}
	for _, p := range []raftstate.ProcessID{a.Primary, a.Replica} {
		if !a.Runs() || p.IsZero() || a.IsGone(p) || !slices.Contains(o.HostsOff, p.Host) {
			continue
		}
		reason, err := c.p.Fencer.ConfirmOff(ctx, p.Host)
		if err != nil {
			return err
		}
		_, err = c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Disclaim, Guest: name, Term: a.Term, By: p, Operator: operations.Name(o.Operator), Reason: reason})
		if err != nil {
			return fmt.Errorf("record that %s is off: %w", p.Host, err)
		}
	}
	return nil
}

// Stop shuts the guest down with its power button, and forces it off after the given time (0 for the default).
func (c *Control) Stop(ctx context.Context, name string, force bool, after time.Duration, operator string) error {
	if _, err := c.p.Node.Find(name); err != nil {
		return err
	}
	c.p.Log.RecordAnyway(ctx, operator, name, "stop", map[string]any{"force": force})
	v, err := c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetDesired, Guest: name, Desired: raftstate.DesiredStopped, Operator: operator})
	if err != nil {
		return err
	}
	a := v.Assignment // it may have moved since it was looked up
	if !a.Runs() || !force && after == 0 {
		return nil
	}
	o := dispatch.Request{Kind: dispatch.Stop, Guest: name, Force: force, AfterSeconds: after.Seconds(), Operator: operations.Name(operator), Index: v.Index}
	var replica sync.WaitGroup
	defer replica.Wait()
	if a.Mode == raftstate.Protected && c.p.reachable(a.Replica.Host) { // a switchover or failover may be under way
		replica.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, replicaStopTimeout)
			defer cancel()
			_ = c.p.Dispatcher.Send(ctx, a.Replica.Host, o) // without it that host uses the guest's own timeout
		})
	}
	if err := c.p.Dispatcher.Send(ctx, a.Primary.Host, o); err != nil {
		return fmt.Errorf("%w: the stop is recorded, but its options could not be sent to host %s: %w", errdefs.ErrUnreachable, a.Primary.Host, err)
	}
	return nil
}

// StopBlocked returns an error if the host that has to stop a guest is unreachable.
func (c *Control) StopBlocked(a raftstate.Assignment) error {
	host := a.Primary.Host
	if !a.Runs() || c.p.reachable(host) || c.p.Reports.Responsive(host) {
		return nil
	}
	return fmt.Errorf("%w: the guest's host %s is not responding. The stop is recorded, and completes when %s is back", errdefs.ErrUnreachable, host, host)
}

// CheckSwitchover returns an error if the roles can't be exchanged.
func (c *Control) CheckSwitchover(ctx context.Context, name string) (raftstate.Assignment, error) {
	a, err := c.p.Node.Find(name)
	if err == nil && a.Mode != raftstate.Protected {
		err = fmt.Errorf("%w: it is %s", errdefs.ErrUnprotected, a.Mode)
	}
	if err != nil {
		return a, err
	}
	if why := c.p.Quarantine.Ineligible(a, a.Replica.Host, eligibility.Switchover); why != "" {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	p := c.p.Evacuation.Place(ctx, a, a.Replica.Host)
	why := p.Ineligible(eligibility.Switchover)
	switch {
	case why == "":
		return a, nil
	case p.Silent != "" || p.Ends:
		return a, fmt.Errorf("%w: the guest stays where it is: %s", errdefs.ErrUnreachable, why)
	}
	return a, fmt.Errorf("%w: the guest stays where it is: %s", errdefs.ErrRefused, why)
}

// CheckProtect returns an error if a guest can't get a replica.
func (c *Control) CheckProtect(ctx context.Context, name string) (raftstate.Assignment, error) {
	a, err := c.p.Node.Find(name)
	switch {
	case err != nil:
	case !a.Runs() && a.Desired == raftstate.DesiredRunning:
		err = fmt.Errorf("%w: the guest is not running yet, and gets its replica automatically once it is", errdefs.ErrRefused)
	case !a.Runs():
		err = c.p.checkCopy(ctx, a)
	case a.Mode == raftstate.Solo:
		err = c.p.Hosts.CheckReplica(ctx, a)
	}
	return a, err
}

// Protect requests a replica now, or the second copy of a stopped guest's disks. The daemons retry by themselves; this only skips their backoff.
func (c *Control) Protect(ctx context.Context, name, operator string) error {
	a, err := c.CheckProtect(ctx, name)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, "protect", nil); err != nil {
		return err
	}
	if a.Term == 0 {
		if err := c.p.copyImages(ctx, a, operator); err != nil {
			return err
		}
	}
	for _, h := range a.Spec.Hosts {
		if (h != a.Primary.Host || !a.Runs()) && c.p.reachable(h) {
			_ = c.p.Dispatcher.Send(ctx, h, dispatch.Request{Kind: dispatch.Protect, Guest: name}) // a host that misses this retries by itself
		}
	}
	return nil
}

// Await waits until ok accepts a guest's assignment. If ctx ends first, it returns errdefs.ErrTimeout with what the
// guest is waiting for.
func (c *Control) Await(ctx context.Context, name string, ok func(raftstate.Assignment) bool) error {
	for {
		a, err := c.p.Node.Find(name)
		if err != nil {
			return err
		}
		if ok(a) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: the guest is %s (term %d, wanted %s)%s", errdefs.ErrTimeout, a.ReportedMode(), a.Term, a.Desired, c.waitReason(a))
		case <-time.After(pollInterval):
		}
	}
}

// waitReason returns the status text that explains why a guest is not in its desired state.
func (c *Control) waitReason(a raftstate.Assignment) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c.p.Reports.Around(ctx, a, time.Second)
	h := c.p.Reports.Health(a)
	// A guest that is slow to stop is healthy, but its host reports what it is doing.
	if s := cmp.Or(h.Sentence(), h.Detail); s != "" {
		return ": " + s
	}
	return ""
}

// CheckDump returns an error if a guest's memory can't be written to the file.
func (c *Control) CheckDump(name, path string) (raftstate.Assignment, error) {
	a, err := c.p.Node.FindRunning(name)
	if err == nil && (!filepath.IsAbs(path) || filepath.Clean(path) != path) {
		err = fmt.Errorf("%w: %q is not a normalized absolute path; the file is written on the primary's host", errdefs.ErrRefused, path)
	}
	if bad := names.File(path); err == nil && bad != nil {
		err = fmt.Errorf("%w: %w", errdefs.ErrRefused, bad)
	}
	return a, err
}

// CheckBalloon returns an error if a guest can't be ballooned to keep bytes of memory.
func (c *Control) CheckBalloon(name string, keep uint64) (raftstate.Assignment, error) {
	a, err := c.p.Node.FindRunning(name)
	if err != nil {
		return a, err
	}
	if size := a.Spec.MemoryBytes; keep > size || keep < min(minBalloon, size) {
		return a, fmt.Errorf("%w: the guest must keep between %d and %d bytes of its memory", errdefs.ErrRefused, min(minBalloon, size), size)
	}
	return a, nil
}

// CheckBooted refuses an operation on a guest whose restart is waiting for its start order.
func (c *Control) CheckBooted(ctx context.Context, a raftstate.Assignment) error {
	if a.Restarts() && a.Mode == raftstate.Solo && len(a.Spec.StartAfter) > 0 && c.hasFact(ctx, a.Primary.Host, a.Guest, ipc.FactAwaitsBoot) {
		return fmt.Errorf("%w: the guest is waiting for others before it restarts: `pollux guest start %s` boots it now", errdefs.ErrRefused, textfmt.Shell(a.Guest))
	}
	return nil
}
