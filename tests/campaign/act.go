package campaign

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// stroke is an incident on a machine: who it is was settled when all was quiet, so that nothing that happens meanwhile changes
// whom it hits, or whom its end concerns.
type stroke struct {
	Incident
	node    *demo.Node     // nil: it is an operation on the guest
	guest   *console.Guest // as it was then
	variant string         // how exactly
	planned bool           // an operation, not a fault
	alone   bool           // nothing else happens at the same time
	undo    func() error   // nil: nothing is left to be undone
}

// strokes settles whom incidents hit.
func (r *run) strokes(incidents []Incident, g *console.Guest) []*stroke {
	var all []*stroke
	for _, i := range incidents {
		s := &stroke{Incident: i, guest: g, planned: i.Kind == Switchover || i.Kind == Reset || i.Kind == DaemonEnd, alone: len(incidents) == 1}
		switch i.Target {
		case Primary:
			s.node = r.stage.Node(g.Primary)
		case Replica:
			s.node = r.stage.Node(g.Replica)
		case Witness:
			s.node = r.stage.Node("w")
		}
		all = append(all, s)
	}
	return all
}

// do does it and returns once it has happened. What undoes it is in the stroke, also where there is an error.
func (r *run) do(ctx context.Context, s *stroke, random *rand.Rand) error {
	n := s.node
	// Who can't answer is not asked until it can again.
	if effects[s.Kind].word {
		r.stage.Ignore(n.Name, true)
	}
	back := func(f func() error) func() error {
		return func() error {
			defer r.stage.Ignore(n.Name, false)
			return f()
		}
	}
	cut := []testbed.Cut{testbed.Silent, testbed.Unplugged}[random.IntN(2)]
	switch s.Kind {
	case Process:
		pid, err := processOf(s.guest, n.Name)
		if err != nil {
			return err
		}
		return n.Kill(ctx, pid)
	case Daemon:
		s.undo = back(n.Start)
		return n.KillDaemon(ctx)
	case DaemonHang:
		s.undo = back(func() error { return n.SignalDaemon(unix.SIGCONT) })
		return n.SignalDaemon(unix.SIGSTOP)
	case DaemonEnd:
		// Nothing else happens to this machine, so the daemon that is signalled is the one whose exit is awaited.
		end := n.DaemonDone()
		if err := n.SignalDaemon(unix.SIGTERM); err != nil {
			return err
		}
		s.undo = back(n.Start)
		select {
		case <-end:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("the daemon of %s does not end: %w", n.Name, context.Cause(ctx))
		}
	case Power:
		// The dead send no resets: first the cables fall silent.
		s.undo = back(func() error { return errors.Join(n.Reconnect(), n.Start()) })
		if err := n.Cut(testbed.Silent); err != nil {
			return err
		}
		return n.PowerOff()
	case Hang:
		s.undo = back(n.Thaw)
		return n.Freeze(ctx)
	case Stutter:
		end, over := n.Stutter(ipc.DefaultSilence/2, ipc.DefaultSilence/10), time.Now().Add(stutterTime)
		s.undo = back(func() error { time.Sleep(time.Until(over)); return end() })
		return nil
	case Isolate:
		s.variant, s.undo = string(cut), back(func() error { return n.Reconnect() })
		return n.Cut(cut)
	case Cable, Link:
		cables := links
		if s.Kind == Cable {
			cables = links[random.IntN(len(links)):][:1]
		}
		s.variant, s.undo = fmt.Sprint(cut, " ", cables), func() error { return n.Reconnect(cables...) }
		return n.Cut(cut, cables...)
	case Deaf:
		return s.impair(testbed.Impairment{Loss: 100}, testbed.Inbound)
	case Mute:
		return s.impair(testbed.Impairment{Loss: 100}, testbed.Outbound)
	case Loss:
		percent := 1 + random.IntN(20)
		s.variant = fmt.Sprintf("%d %%", percent)
		return s.impair(testbed.Impairment{Loss: float32(percent)}, testbed.Inbound, testbed.Outbound)
	case Slow:
		rate := uint64(1) << (18 + random.IntN(5)) // 256 KiB/s to 4 MiB/s
		s.variant = fmt.Sprintf("%d KiB/s", rate>>10)
		return s.impair(testbed.Impairment{Rate: rate}, testbed.Inbound, testbed.Outbound)
	case Narrow:
		cables := links[random.IntN(len(links)):]
		narrow := func(mtu int) (err error) {
			for _, network := range cables {
				err = errors.Join(err, n.LimitMTU(network, mtu))
			}
			return err
		}
		s.variant, s.undo = fmt.Sprint(cables), func() error { return narrow(0) }
		return narrow(1000)
	case Memory:
		// A clean page is healed, a dirty one gives the guest to the replica's host.
		q := console.FaultRequest{Fault: "memory"}
		if s.Target == Primary {
			q.State = []string{ipc.PageClean, ipc.PageDirty}[random.IntN(2)]
			s.variant = q.State
		}
		err := r.inject(ctx, s, q)
		if err != nil && strings.Contains(err.Error(), "holds no memory") {
			s.variant, err = "refused for a mirror", nil
		}
		return err
	case Disk, DiskHang:
		s.variant = []string{ipc.DiskUnreadable, ipc.DiskUnwritable, ipc.DiskFull}[random.IntN(3)]
		if s.Kind == DiskHang {
			s.variant = ipc.DiskHangs
		}
		err := r.inject(ctx, s, console.FaultRequest{Fault: "disk", Disk: &ipc.DiskFault{Kind: s.variant, Seconds: diskFault.Seconds()}})
		// It ends by itself, and not before: reads that still fail would move the guest while something else happens.
		over := time.Now().Add(diskFault)
		s.undo = func() error { time.Sleep(time.Until(over)); return nil }
		return err
	case Switchover:
		// Something else may have just stalled the daemon: a request that is not accepted is abandoned.
		ctx, cancel := context.WithTimeout(ctx, r.options.times(10*time.Second))
		defer cancel()
		return r.stage.Node(s.guest.Primary).Switchover(ctx, s.guest.Name, console.SwitchoverRequest{Operator: "campaign", Wait: console.Wait{WaitSeconds: -1}})
	case Mode:
		return r.changeMode(ctx, s)
	case Reset:
		return r.reset(ctx, s.guest)
	}
	return fmt.Errorf("%v is not implemented", s.Incident)
}

// inject requests a fault in the guest's copy that is hit.
func (r *run) inject(ctx context.Context, s *stroke, q console.FaultRequest) error {
	q.Confirm, q.Operator = s.guest.Name, "campaign"
	if s.Target == Replica {
		q.Copy = "replica"
	}
	_, err := r.stage.Node(s.guest.Primary).Client().Fault(ctx, s.guest.Name, q)
	return err
}

// diskFault is how long a disk fails.
const diskFault = 10 * time.Second

// stutterTime is long enough for a guest to be evacuated.
const stutterTime = 18 * time.Second

// links are the networks that join the hosts for checkpoint streams.
var links = []testbed.Network{testbed.Replication, testbed.Spare}

// impair makes a host's replication cables bad.
func (s *stroke) impair(i testbed.Impairment, ways ...testbed.Direction) error {
	set := func(i testbed.Impairment) error {
		var errs []error
		for _, way := range ways {
			for _, network := range links {
				errs = append(errs, s.node.Impair(network, way, i))
			}
		}
		return errors.Join(errs...)
	}
	s.undo = func() error { return set(testbed.Impairment{}) }
	return set(i)
}

// processOf is the number, on its host, of the process that the assignment names there. A predecessor may still be on its
// way out.
func processOf(g *console.Guest, host string) (int, error) {
	processID := g.Assignment.Primary
	if host == g.Replica {
		processID = g.Assignment.Replica
	}
	i := slices.IndexFunc(g.Processes, func(p console.Process) bool {
		return p.Host == host && p.Incarnation == fmt.Sprintf("%016x", uint64(processID.Incarnation))
	})
	if i < 0 {
		return 0, fmt.Errorf("host %s does not name the process %v of the guest", host, processID)
	}
	return g.Processes[i].PID, nil
}

// reset resets the guest and waits until it has booted anew. All its clients' connections end: it does not know them any more.
func (r *run) reset(ctx context.Context, g *console.Guest) error {
	before, err := r.uptime(ctx)
	if err != nil {
		return err
	}
	requestedAt := time.Now()
	if _, err := r.stage.Node(g.Primary).Client().Reset(ctx, g.Name, console.ResetRequest{Operator: "campaign"}); err != nil {
		return err
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, r.options.times(2*time.Second))
		up, err := r.uptime(attempt)
		cancel()
		// One that had not booted anew would have been up for all of before as well.
		if err == nil && up < time.Since(requestedAt)+before/2 {
			r.lines.cut()
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the guest does not boot after its reset: %w (%w)", context.Cause(ctx), err)
		}
	}
}

// uptime returns the uptime that the guest reports.
func (r *run) uptime(ctx context.Context) (time.Duration, error) {
	c, err := r.stage.Dial(ctx)
	if err != nil {
		return 0, err
	}
	conn := lincheck.NewConn(c)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	reply, err := conn.Do("LEDGER.TIME")
	if err != nil {
		return 0, err
	}
	if reply.Type != lincheck.Integer {
		return 0, fmt.Errorf("the guest's uptime: %+v", reply)
	}
	return time.Duration(reply.Number) * time.Microsecond, nil
}
