package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Stage is the demo's cluster and guest, for use by benchmarks and tests. It needs a session of its own.
type Stage struct {
	Lab     *testbed.Lab
	dir     *testbed.Dir
	cluster *cluster
	monitor *monitor
	stop    context.CancelFunc
	done    chan struct{}
}

// GuestAddress is where the guest of a Stage serves the Redis protocol.
const GuestAddress = guestAddress

// GuestName is the name of a Stage's guest. With Options.NoGuest, the Stage tracks a guest that is later created under
// this name.
const GuestName = guestName

// NewStage sets up a cluster and waits until its guest is protected. logf receives every step.
func NewStage(ctx context.Context, logf func(format string, a ...any)) (*Stage, error) {
	return NewStageWith(ctx, Options{}, logf)
}

// NewStageWith is like NewStage, but uses the options that concern the cluster: Silence, Standby, JournalBytes,
// MinTimeout, Mode, NoGuest, SpareLink, Binaries, Dir and Verbose.
func NewStageWith(ctx context.Context, o Options, logf func(format string, a ...any)) (_ *Stage, err error) {
	s := &Stage{done: make(chan struct{})}
	if s.dir, err = testbed.NewDir(o.Dir); err != nil {
		return nil, err
	}
	if s.Lab, err = testbed.New(s.dir.Path); err != nil {
		return nil, errors.Join(err, s.dir.Remove())
	}
	pollCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	defer func() {
		if err != nil {
			if s.monitor != nil {
				s.LogDiagnostics(context.WithoutCancel(ctx), 5*time.Second, logf)
			}
			err = errors.Join(err, s.Close(true))
		}
	}()
	if s.cluster, err = newCluster(s.Lab, o, logf); err != nil {
		close(s.done)
		return nil, err
	}
	s.monitor = newMonitor(s.cluster)
	go func() {
		defer close(s.done)
		s.monitor.run(pollCtx)
	}()
	if err := s.cluster.bootstrap(ctx); err != nil {
		return nil, fmt.Errorf("create the cluster: %w", err)
	}
	if o.NoGuest {
		return s, nil
	}
	logf("guest %s: a Redis server at %s, 128 MiB", guestName, guestAddress)
	if err := s.cluster.createGuest(ctx); err != nil {
		return nil, fmt.Errorf("create the guest: %w", err)
	}
	g, err := s.AwaitProtected(ctx)
	if err == nil {
		logf("protected: primary on %s, replica on %s", g.Primary, g.Replica)
	}
	return s, err
}

// Close shuts the cluster down. With keep it keeps the logs, and returns an error that names their directory.
func (s *Stage) Close(keep bool) error {
	s.stop()
	<-s.done
	err := s.Lab.Close()
	if !keep {
		return errors.Join(err, s.dir.Remove())
	}
	kept, failed := s.dir.Keep()
	return errors.Join(err, failed, fmt.Errorf("configurations and logs are kept in %s", kept))
}

// Dial opens a connection to the guest, as a client on the LAN.
func (s *Stage) Dial(ctx context.Context) (net.Conn, error) { return dialGuest(ctx, s.Lab) }

// AwaitProtected waits until the guest is protected.
func (s *Stage) AwaitProtected(ctx context.Context) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cluster.timeout(protectedTimeout))
	defer cancel()
	return s.monitor.await(ctx, "the guest was protected", protected)
}

// Primary returns the last status of the primary's process, or nil if there is none.
func (s *Stage) Primary() *ipc.Status {
	if g := s.monitor.latest(); g != nil {
		return primary(g)
	}
	return nil
}

// Refresh returns a status of the guest that was requested after this call.
func (s *Stage) Refresh(ctx context.Context) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cluster.timeout(failoverTimeout))
	defer cancel()
	return s.monitor.await(ctx, "a daemon responded", func(*console.Guest) bool { return true })
}

// RaftTerm returns the Raft term, as the witness knows it.
func (s *Stage) RaftTerm(ctx context.Context) (uint64, error) {
	status, err := s.cluster.witness.client().Status(ctx)
	if err != nil {
		return 0, err
	}
	return status.RaftTerm, nil
}

// PowerOffReplica powers off the replica's host, and returns its name once the guest runs solo.
func (s *Stage) PowerOffReplica(ctx context.Context) (string, error) {
	g, err := s.AwaitProtected(ctx)
	if err != nil {
		return "", err
	}
	n, err := s.cluster.host(g.Replica)
	if err != nil {
		return "", err
	}
	s.monitor.setDown(n.Name, true)
	if err := n.PowerOff(); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cluster.timeout(failoverTimeout))
	defer cancel()
	_, err = s.monitor.await(ctx, "the guest was running solo", func(now *console.Guest) bool { return now.State == "solo" && now.Primary == g.Primary })
	return n.Name, err
}

// RestoreReplica powers a host on again and waits until the guest is protected.
func (s *Stage) RestoreReplica(ctx context.Context, host string) error {
	n, err := s.cluster.host(host)
	if err != nil {
		return err
	}
	s.monitor.setDown(host, false)
	if err := n.start(); err != nil {
		return err
	}
	_, err = s.AwaitProtected(ctx)
	return err
}

// protectedOn waits until the guest is protected, and returns its primary's host too.
func (s *Stage) protectedOn(ctx context.Context) (*console.Guest, *node, error) {
	g, err := s.AwaitProtected(ctx)
	if err != nil {
		return nil, nil, err
	}
	n, err := s.cluster.host(g.Primary)
	return g, n, err
}

// KillPrimary kills the process that runs the protected guest.
func (s *Stage) KillPrimary(ctx context.Context) error {
	g, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	return n.killGuest(ctx, g)
}

// Switchover exchanges the roles and returns when that is done.
func (s *Stage) Switchover(ctx context.Context) error {
	g, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cluster.timeout(protectedTimeout))
	defer cancel()
	if err := n.switchover(ctx, guestName, console.SwitchoverRequest{Operator: "pollux"}); err != nil {
		return err
	}
	_, err = s.monitor.await(ctx, "the roles were exchanged", func(now *console.Guest) bool { return protected(now) && now.Primary == g.Replica })
	return err
}

// switchover requests a switchover, and retries while the other host's daemon is too busy to respond.
func (n *node) switchover(ctx context.Context, guest string, q console.SwitchoverRequest) error {
	for {
		_, err := n.client().Switchover(ctx, guest, q)
		if !errors.Is(err, &console.Error{Code: console.CodeUnavailable}) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryInterval):
		}
	}
}

// SetMode sets the guest's mode and waits until it is in effect. For AlwaysLockstep it waits until the guest is in
// lockstep.
func (s *Stage) SetMode(ctx context.Context, m raftstate.OutputMode) error {
	_, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	if _, err := n.client().SetMode(ctx, guestName, console.SetModeRequest{Mode: m, Operator: "pollux"}); err != nil {
		return fmt.Errorf("set the guest's mode to %s: %w", m, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cluster.timeout(protectedTimeout))
	defer cancel()
	return s.Await(ctx, "the guest was in mode "+string(m), func(p *ipc.Status) bool {
		return (p.Mode == ipc.ModeMirrored) == (m == raftstate.Mirror) && (p.Lockstep != nil) == m.RunsReplica() && (m != raftstate.AlwaysLockstep || InLockstep(p))
	})
}

// InLockstep reports whether the primary's status p shows the guest in lockstep.
func InLockstep(p *ipc.Status) bool {
	return p != nil && p.Lockstep != nil && p.Lockstep.State == ipc.InLockstep
}

// Damage injects a fault into the guest.
func (s *Stage) Damage(ctx context.Context, q console.FaultRequest) error {
	_, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	q.Confirm, q.Operator = guestName, "pollux"
	_, err = n.client().Fault(ctx, guestName, q)
	return err
}

// Await waits until fn accepts a status of the primary's process.
func (s *Stage) Await(ctx context.Context, what string, fn func(*ipc.Status) bool) error {
	_, err := s.monitor.await(ctx, what, func(g *console.Guest) bool { p := primary(g); return p != nil && fn(p) })
	return err
}

// CPUTime returns the CPU time used so far by the guest's data-plane processes on a host, including the guest's own. It
// excludes threads that have exited.
func (s *Stage) CPUTime(host string) (time.Duration, error) {
	n, err := s.cluster.host(host)
	if err != nil {
		return 0, err
	}
	return n.CPUTime("dataplane")
}

// MeasureCPU returns the CPU time that the guest's processes use while do runs. replica is 0 if g has no replica.
func (s *Stage) MeasureCPU(g *console.Guest, do func() error) (primary, replica time.Duration, err error) {
	sample := func() error {
		now, err := s.CPUTime(g.Primary)
		if primary = now - primary; err == nil && g.Replica != "" {
			now, err = s.CPUTime(g.Replica)
			replica = now - replica
		}
		return err
	}
	for _, step := range []func() error{sample, do, sample} {
		if err := step(); err != nil {
			return 0, 0, err
		}
	}
	return primary, replica, nil
}

// DaemonCPUTime is like CPUTime, for the machine's daemon.
func (n *Node) DaemonCPUTime() (time.Duration, error) { return n.CPUTime(n.node.role) }
