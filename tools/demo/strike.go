package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The timeouts determine only when the demo stops waiting.
const (
	failoverTimeout  = 60 * time.Second
	protectedTimeout = 120 * time.Second
	retryInterval    = 500 * time.Millisecond
)

// strike injects a fault into a host, waits until clients are served again, repairs the host, and waits until the guest
// is protected again. The Strike records what happened, even after an error.
func (r *run) strike(ctx context.Context, round int, fault Fault, victim *node) (Strike, error) {
	s := Strike{Round: round, Fault: fault, Host: victim.Name}
	err := r.runStrike(ctx, &s, fault, victim)
	if err != nil {
		s.Error = err.Error()
	}
	return s, err
}

func (r *run) runStrike(ctx context.Context, s *Strike, fault Fault, victim *node) error {
	before := r.monitor.latest()
	if before == nil {
		return errors.New("no daemon has reported the guest yet")
	}
	s.State, s.PrimaryBefore, s.TermBefore = before.State, before.Primary, uint64(before.Term)
	s.HitPrimary = before.Primary == victim.Name
	switch {
	case s.HitPrimary:
		s.Victim = VictimPrimary
	case victim.role == "witness":
		s.Victim = VictimWitness
	default:
		s.Victim = VictimReplica
	}
	statusCtx, cancel := context.WithTimeout(ctx, time.Second)
	if status, err := r.cluster.witness.client().Status(statusCtx); err == nil {
		s.RaftLeader = status.Leader
	}
	cancel()

	begin := r.recorder.Now()
	outage, ended := context.WithCancel(ctx)
	defer ended()
	answered := r.pingers.Start(outage)
	cut, err := r.inject(ctx, fault, victim)
	if err != nil {
		return err
	}
	s.Variant = string(cut)
	done := r.recorder.Now()
	s.FaultMs = milliseconds(done - begin)

	// The clients' view.
	waiting, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	damaged := fault == Memory && s.HitPrimary
	if damaged { // the request was accepted, but replies continue until the guest touches the page
		if _, err := r.monitor.await(waiting, "the guest was handed over", func(g *console.Guest) bool { return g.Primary != victim.Name }); err != nil {
			return err
		}
		done = r.recorder.Now()
	}
	if err := r.recorder.AwaitReplies(waiting, done, 1); err != nil {
		return fmt.Errorf("no client received a reply for %v after the fault (%w)", failoverTimeout, context.Cause(waiting))
	}
	replied := r.recorder.Now()
	silence := r.recorder.LongestSilence(begin, replied)
	if s.FailoverMs = milliseconds(silence.End - begin); damaged {
		s.FailoverMs = milliseconds(silence.Duration()) // measured from the last reply, because no client knows when the damage took effect
	}
	s.NewRequestMs = milliseconds(replied - begin)

	// The API's view.
	after, err := r.monitor.await(waiting, "the outcome of the fault was known", func(g *console.Guest) bool {
		switch {
		case fault == Daemon || victim.role == "witness":
			return true // not part of the data path
		case fault == Link && before.State == "protected":
			return g.Term > before.Term // both hosts are alive, and either may continue
		case fault == Link:
			return true
		}
		return g.Primary != victim.Name // a failed primary must lead to a failover
	})
	if err != nil {
		return err
	}
	if (fault == Daemon || victim.role == "witness") && (after.Term != before.Term || after.Primary != before.Primary) {
		return fmt.Errorf("the guest was affected: term %d became %d, primary %s became %s", before.Term, after.Term, before.Primary, after.Primary)
	}
	ended()
	s.SeenMs = milliseconds(r.recorder.Now() - begin)
	s.PrimaryAfter, s.TermAfter = after.Primary, uint64(after.Term)

	if r.afterFailover != nil {
		if err := r.afterFailover(ctx, s); err != nil {
			return err
		}
	}
	// Delay the repair randomly, so that it can come at any point of the recovery.
	r.pause(ctx, 0, time.Second)
	repaired := r.recorder.Now()
	if err := r.repair(fault, victim); err != nil {
		return err
	}
	if r.afterRepair != nil {
		if err := r.afterRepair(ctx, s); err != nil {
			return err
		}
	}
	again, cancel := context.WithTimeout(ctx, protectedTimeout)
	defer cancel()
	g, err := r.monitor.await(again, "the guest was protected again", protected)
	if err != nil {
		return err
	}
	if err := r.cluster.await(again, r.cluster.hosts[0], "to have three voters again", allVote); err != nil {
		return err
	}
	s.ProtectedAgain, s.ProtectedAgainMs = true, milliseconds(r.recorder.Now()-repaired)
	gap := r.recorder.LongestGap(begin, r.recorder.Now())
	s.GapMs, s.GapAtMs = milliseconds(gap.Duration()), milliseconds(gap.Begin-begin)
	s.TermAfter = uint64(g.Term)
	if p := primary(g); p != nil && s.HitPrimary {
		for _, phase := range []string{"detect", "decide", "activate", "announce"} {
			if t, ok := p.TimingsUs[phase]; ok {
				if s.PhasesUs == nil {
					s.PhasesUs = make(map[string]float64)
				}
				s.PhasesUs[phase] = t.Max
			}
		}
	}
	// The first reply does not prove that all clients are served again.
	if err := r.recorder.AwaitReplies(again, r.recorder.Now(), clients); err != nil {
		return fmt.Errorf("some clients still receive no replies: %w", err)
	}
	wait, err := answered()
	if err != nil {
		return fmt.Errorf("a request sent during the fault got no reply: %w", err)
	}
	s.WaitMs = milliseconds(max(wait, r.recorder.SlowestRequest(begin, replied)))
	return r.loadFailure()
}

// inject injects the fault, and returns once that is done.
func (r *run) inject(ctx context.Context, fault Fault, victim *node) (testbed.Cut, error) {
	switch fault {
	case Kill:
		return "", victim.killGuest(ctx, r.monitor.latest())
	case Power:
		r.monitor.setDown(victim.Name, true)
		// A dead host sends no TCP resets, so cut its links first.
		if err := victim.Cut(testbed.Silent); err != nil {
			return "", err
		}
		return "", victim.PowerOff()
	case Hang:
		r.monitor.setDown(victim.Name, true)
		return "", victim.Freeze(ctx)
	case Link:
		cut := r.chooseCut()
		return cut, victim.Cut(cut, testbed.Replication)
	case Daemon:
		r.monitor.setDown(victim.Name, true)
		return "", victim.killDaemon(ctx)
	case Isolate:
		r.monitor.setDown(victim.Name, true)
		cut := r.chooseCut()
		return cut, victim.Cut(cut)
	case Memory:
		q := console.FaultRequest{Fault: "memory", State: ipc.PageDirty, Confirm: guestName, Operator: "demo"}
		if r.monitor.latest().Primary != victim.Name {
			q.State, q.Copy = "", "replica"
		}
		_, err := victim.client().Fault(ctx, guestName, q)
		return "", err
	}
	return "", fmt.Errorf("unknown fault %q", fault)
}

// killGuest kills the guest's process on this host.
func (n *node) killGuest(ctx context.Context, g *console.Guest) error {
	pid := 0
	for _, p := range g.Processes {
		// An exiting predecessor may be listed too.
		if p.Host == n.Name && (pid == 0 || p.Status != nil && p.Status.Role != ipc.RoleLoser) {
			pid = p.PID
		}
	}
	if pid == 0 {
		return fmt.Errorf("host %s has no guest process to kill", n.Name)
	}
	return n.Kill(ctx, pid)
}

// chooseCut randomly picks how a link is cut.
func (r *run) chooseCut() testbed.Cut {
	return []testbed.Cut{testbed.Silent, testbed.Unplugged}[r.random.IntN(2)]
}

// repair undoes the fault.
func (r *run) repair(fault Fault, victim *node) error {
	defer r.monitor.setDown(victim.Name, false)
	switch fault {
	case Power:
		if err := victim.Reconnect(); err != nil {
			return err
		}
		return victim.start()
	case Daemon:
		return victim.start()
	case Hang:
		return victim.Thaw()
	case Link:
		return victim.Reconnect(testbed.Replication)
	case Isolate:
		return victim.Reconnect()
	}
	return nil // the daemon replaces a killed process
}
