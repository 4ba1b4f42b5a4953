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

// Stage is the demo's cluster with its guest, for whoever wants to do something else with it than the
// demo does. It lives in a session of its own.
type Stage struct {
	Lab     *testbed.Lab
	dir     *testbed.Dir
	cluster *cluster
	monitor *monitor
	stop    context.CancelFunc
	over    chan struct{}
}

// GuestAddress is where the guest of a Stage serves the Redis protocol.
const GuestAddress = guestAddress

// GuestName is the guest's that a Stage knows. Where it has none (Options.NoGuest), one that is created by this name is it.
const GuestName = guestName

// NewStage sets a cluster up and waits until its guest is protected. tell hears of every step.
func NewStage(ctx context.Context, tell func(format string, a ...any)) (*Stage, error) {
	return NewStageWith(ctx, Options{}, tell)
}

// NewStageWith is NewStage with what the options say of the cluster itself: Silence, Standby, Patience,
// Mode, NoGuest, SpareLink, Programs, Dir, Verbose.
func NewStageWith(ctx context.Context, o Options, tell func(format string, a ...any)) (_ *Stage, err error) {
	s := &Stage{over: make(chan struct{})}
	if s.dir, err = testbed.NewDir(o.Dir); err != nil {
		return nil, err
	}
	if s.Lab, err = testbed.New(s.dir.Path); err != nil {
		return nil, errors.Join(err, s.dir.Remove())
	}
	asking, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	defer func() {
		if err != nil {
			if s.monitor != nil {
				s.TellAll(context.WithoutCancel(ctx), 5*time.Second, tell)
			}
			err = errors.Join(err, s.Close(true))
		}
	}()
	if s.cluster, err = newCluster(s.Lab, o, tell); err != nil {
		close(s.over)
		return nil, err
	}
	s.monitor = newMonitor(s.cluster)
	go func() {
		defer close(s.over)
		s.monitor.run(asking)
	}()
	if err := s.cluster.found(ctx); err != nil {
		return nil, fmt.Errorf("create the cluster: %w", err)
	}
	if o.NoGuest {
		return s, nil
	}
	tell("guest %s: a Redis server at %s, 128 MiB", guestName, guestAddress)
	if err := s.cluster.createGuest(ctx); err != nil {
		return nil, fmt.Errorf("create the guest: %w", err)
	}
	g, err := s.AwaitProtected(ctx)
	if err == nil {
		tell("protected: primary on %s, replica on %s", g.Primary, g.Replica)
	}
	return s, err
}

// Close ends everything. With keep the logs stay behind, and an error says where.
func (s *Stage) Close(keep bool) error {
	s.stop()
	<-s.over
	err := s.Lab.Close()
	if !keep {
		return errors.Join(err, s.dir.Remove())
	}
	kept, failed := s.dir.Keep()
	return errors.Join(err, failed, fmt.Errorf("configurations and logs are kept in %s", kept))
}

// Dial opens a connection to the guest, as a client on the LAN.
func (s *Stage) Dial(ctx context.Context) (net.Conn, error) { return dialPatiently(ctx, s.Lab) }

// AwaitProtected waits until the guest is protected.
func (s *Stage) AwaitProtected(ctx context.Context) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cluster.within(protectedTimeout))
	defer cancel()
	return s.monitor.await(ctx, "the guest was protected", protected)
}

// Primary is what the primary's process said last; nil: nothing.
func (s *Stage) Primary() *ipc.Status {
	if g := s.monitor.now(); g != nil {
		return primary(g)
	}
	return nil
}

// Fresh waits for an answer of the daemons to a question that is asked from now on.
func (s *Stage) Fresh(ctx context.Context) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cluster.within(failoverTimeout))
	defer cancel()
	return s.monitor.await(ctx, "a daemon responded", func(*console.Guest) bool { return true })
}

// RaftTerm is the cluster's, as the witness knows it.
func (s *Stage) RaftTerm(ctx context.Context) (uint64, error) {
	status, err := s.cluster.witness.client().Status(ctx)
	if err != nil {
		return 0, err
	}
	return status.RaftTerm, nil
}

// Separate takes the power from the replica's host and returns that host's name once the guest goes on alone.
func (s *Stage) Separate(ctx context.Context) (string, error) {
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
	ctx, cancel := context.WithTimeout(ctx, s.cluster.within(failoverTimeout))
	defer cancel()
	_, err = s.monitor.await(ctx, "the guest was running solo", func(now *console.Guest) bool { return now.State == "solo" && now.Primary == g.Primary })
	return n.Name, err
}

// Reunite gives a host its power back and waits until the guest is protected again.
func (s *Stage) Reunite(ctx context.Context, host string) error {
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

// Switchover exchanges the roles and returns when that is done.
func (s *Stage) Switchover(ctx context.Context) error {
	g, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cluster.within(protectedTimeout))
	defer cancel()
	if err := n.switchover(ctx, guestName, console.SwitchoverRequest{Operator: "pollux"}); err != nil {
		return err
	}
	_, err = s.monitor.await(ctx, "the roles were exchanged", func(now *console.Guest) bool { return protected(now) && now.Primary == g.Replica })
	return err
}

// switchover orders one again for as long as the other host's daemon is too busy to say that it is there.
func (n *node) switchover(ctx context.Context, guest string, q console.SwitchoverRequest) error {
	for {
		_, err := n.client().Switchover(ctx, guest, q)
		if !errors.Is(err, &console.Error{Code: console.CodeUnavailable}) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(orderAgain):
		}
	}
}

// SetMode gives the guest a mode. It returns when the guest has checkpoints, or is in lockstep for good, if the mode says so.
func (s *Stage) SetMode(ctx context.Context, m raftstate.OutputMode) error {
	_, n, err := s.protectedOn(ctx)
	if err != nil {
		return err
	}
	if _, err := n.client().SetMode(ctx, guestName, console.SetModeRequest{Mode: m, Operator: "pollux"}); err != nil {
		return fmt.Errorf("set the guest's mode to %s: %w", m, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cluster.within(protectedTimeout))
	defer cancel()
	return s.Await(ctx, "the guest was in mode "+string(m), func(p *ipc.Status) bool {
		return (p.Mode == ipc.ModeMirrored) == (m == raftstate.Mirror) && (p.Lockstep != nil) == m.Runs() && (m != raftstate.AlwaysLockstep || InLockstep(p))
	})
}

// InLockstep reports that a primary says so of its guest.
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

// Await waits until the primary's process says something.
func (s *Stage) Await(ctx context.Context, what string, fn func(*ipc.Status) bool) error {
	_, err := s.monitor.await(ctx, what, func(g *console.Guest) bool { p := primary(g); return p != nil && fn(p) })
	return err
}

// CPUTime is the processor time that the guest's data-plane processes have used so far on a host,
// the guest's own included. What threads have used that are gone is not in it.
func (s *Stage) CPUTime(host string) (time.Duration, error) {
	n, err := s.cluster.host(host)
	if err != nil {
		return 0, err
	}
	return n.CPUTime("dataplane")
}

// Spent returns what the guest's processes use of that while something is done. A replica that g does not have uses nothing.
func (s *Stage) Spent(g *console.Guest, do func() error) (primary, replica time.Duration, err error) {
	look := func() error {
		now, err := s.CPUTime(g.Primary)
		if primary = now - primary; err == nil && g.Replica != "" {
			now, err = s.CPUTime(g.Replica)
			replica = now - replica
		}
		return err
	}
	for _, step := range []func() error{look, do, look} {
		if err := step(); err != nil {
			return 0, 0, err
		}
	}
	return primary, replica, nil
}

// DaemonCPUTime is CPUTime for the machine's daemon.
func (n *Node) DaemonCPUTime() (time.Duration, error) { return n.CPUTime(n.node.role) }
