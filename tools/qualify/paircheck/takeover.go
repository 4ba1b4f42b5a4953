package paircheck

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

const (
	clients = 6
	// replyTimeout is how long the guest may leave its clients without a reply before it counts as lost.
	servedTime = time.Minute
	checkTime  = 2 * time.Minute // limits the search for a linearization
	orderAgain = 500 * time.Millisecond
	hangLeast  = 2 * time.Second // minimum duration of a process hang or a cut link
	setupTime  = 5 * time.Minute
	roundTime  = 2 * protectedTime
)

// scenario is a way to fail over the test guest that affects no other guest.
type way struct {
	ask      qualify.Question
	targetMs float64
	// inject triggers the failover, and returns once the request has been carried out.
	strike func(ctx context.Context, s *stage, g *console.Guest) error
	// failedOver reports whether the guest has failed over since before. It is true at once if inject has waited for
	// that.
	over func(before, now *console.Guest) (bool, error)
}

var (
	// errUnsupported means that a scenario cannot be tested on these hosts.
	errNotHere = errors.New("cannot be tested")
	// errRequestUnconfirmed means that it is unknown whether the fault was injected at all.
	errNotOrdered = errors.New("the hosts' daemons did not respond in time")
)

// moved reports whether the guest now runs on the host of its former replica.
func moved(before, now *console.Guest) (bool, error) {
	return now.Term > before.Term && now.Primary == before.Replica, nil
}

// movedAfterDamage is moved, but returns errUnsupported if the primary has refused to damage a page. It also searches
// the facts, because another fact can displace that refusal from the status's Detail.
func movedAfterDamage(before, now *console.Guest) (bool, error) {
	for _, p := range now.Processes {
		if p.Status == nil || p.Host != before.Primary {
			continue
		}
		for _, f := range append([]ipc.Fact{{Text: p.Status.Detail}}, p.Status.Facts...) {
			// Until level 6: a process may report no Cause.
			why, prefixed := strings.CutPrefix(f.Text, ipc.OrderDamage+": ")
			if f.Cause == ipc.DamageRefused || prefixed {
				return false, fmt.Errorf("%w on %s: %s", errNotHere, p.Host, why)
			}
		}
	}
	return moved(before, now)
}

// termAdvanced reports whether the guest continues in a new term, on either host.
func settled(before, now *console.Guest) (bool, error) { return now.Term > before.Term, nil }

func fault(q func(*stage) console.FaultRequest) func(context.Context, *stage, *console.Guest) error {
	return func(ctx context.Context, s *stage, g *console.Guest) error {
		r := q(s)
		r.Operator = s.Operator
		return s.order(ctx, func() error {
			_, err := s.Client.Fault(ctx, g.Name, r)
			return err
		})
	}
}

var ways = []way{
	{
		ask: question("takeover.switchover", "Planned switchover"), targetMs: 10, over: moved,
		strike: func(ctx context.Context, s *stage, g *console.Guest) error { return s.switchover(ctx, g) },
	},
	{
		ask: question("takeover.killed", "Process killed"), targetMs: 30, over: moved,
		strike: fault(func(*stage) console.FaultRequest {
			return console.FaultRequest{Fault: "process", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}}
		}),
	},
	{
		ask: question("takeover.silent", "Process hung"), targetMs: 150, over: moved,
		strike: fault(func(s *stage) console.FaultRequest {
			return console.FaultRequest{Fault: "process", Process: &ipc.ProcessFault{Kind: ipc.ProcessHangs, Seconds: s.hang().Seconds()}}
		}),
	},
	{
		ask: question("takeover.link", "Replication interrupted"), targetMs: 150, over: settled,
		strike: fault(func(s *stage) console.FaultRequest {
			return console.FaultRequest{Fault: "link", Link: &ipc.LinkFault{Link: ipc.AllLinks, Kind: ipc.LinkCut, Seconds: s.hang().Seconds()}}
		}),
	},
	{
		ask: question("takeover.memory", "Memory damaged"), targetMs: 20, over: movedAfterDamage,
		strike: fault(func(*stage) console.FaultRequest {
			return console.FaultRequest{Fault: "memory", State: ipc.PageDirty}
		}),
	},
}

func question(id, title string) qualify.Question {
	return qualify.Question{ID: id, Area: areaTakeovers, Title: title}
}

// testRun is the test guest with its clients.
type stage struct {
	*pair
	*trial
	lan      *lan
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	ended    chan error // receives the workload's result
}

// hangDuration returns how long a hang or a cut link lasts: long enough that the other host has certainly requested a
// failover.
func (s *stage) hang() time.Duration {
	silence := time.Duration(max(s.a.SilenceMs, s.b.SilenceMs) * float64(time.Millisecond))
	return min(max(hangLeast, 4*silence), ipc.MaxProcessHang)
}

// checkFailovers fails over a test guest in each scenario, while clients verify every reply.
func (p *pair) takeovers(ctx context.Context, network hostinfo.Network) {
	l, err := plug(network.Bridge)
	if err != nil {
		p.run.Add(askTakeovers.NotDone(err.Error(), "Run it as root on one of the two hosts."))
		return
	}
	defer l.close()
	t, lives := begin(ctx, p.Client, console.TrialRequest{
		Name: console.NewTrialName(), With: p.With, Bridge: network.Name, MAC: guestMAC(), Address: l.guestAddress(), Operator: p.Operator,
	})
	defer func() {
		p.run.Tell("deleting guest %s", t.name)
		if err := t.end(ctx); err != nil {
			p.run.Add(question("takeover.removed", "Removal").Warning(err.Error(), "Check pollux guest list in a minute. If the guest remains, use pollux guest stop and pollux guest delete."))
		}
	}()
	s := &stage{pair: p, trial: t, lan: l, recorder: lincheck.NewRecorder(), ended: make(chan error, 1)}
	working, stop := context.WithCancel(lives)
	defer stop()
	if !p.run.Do(ctx, steps.Step{Question: askTakeovers, Limit: setupTime, Run: while(lives, func(ctx context.Context) ([]qualify.Check, error) {
		return s.setUp(ctx, working)
	})}) {
		return
	}
	for _, w := range ways {
		p.run.Do(ctx, steps.Step{Question: w.ask, Limit: time.Duration(p.Rounds) * roundTime, Run: while(lives, func(ctx context.Context) ([]qualify.Check, error) {
			return s.play(ctx, w)
		})})
	}
	s.finish(ctx, lives)
}

// setUp waits for the guest and starts its clients. It then runs the guest once on each host, because failovers cannot
// be evaluated unless clients reach it on both.
func (s *stage) setUp(ctx, working context.Context) ([]qualify.Check, error) {
	begun := time.Now()
	g, err := s.protected(ctx)
	if err != nil {
		return nil, err
	}
	took := time.Since(begun)
	s.run.Tell("guest %s runs on %s, its replica is on %s", g.Name, g.Primary, g.Replica)
	s.workload = &lincheck.Workload{Dial: s.lan.dial, Recorder: s.recorder, Think: time.Millisecond, Connections: clients, Prefix: "check"}
	go func() { s.ended <- s.workload.Run(working, 0) }()
	if err := s.served(ctx); err != nil {
		return []qualify.Check{askReached.Failed(fmt.Sprintf("clients on the bridge of %s cannot reach the guest on %s: %v", s.here, g.Primary, err), reachAdvice).Vital()}, nil
	}
	for range 2 {
		if err := s.switchover(ctx, g); err != nil {
			return nil, err
		}
		if g, err = s.protected(ctx); err != nil {
			return nil, err
		}
		if err := s.served(ctx); err != nil {
			return []qualify.Check{askReached.Failed(fmt.Sprintf("the guest runs on %s, and clients on the bridge of %s can no longer reach it (%v): the two bridges are not on the same network", g.Primary, s.here, err), reachAdvice).Vital()}, nil
		}
	}
	return []qualify.Check{
		askTakeovers.Passed(fmt.Sprintf("protected %s after the request", duration(float64(took.Milliseconds())))),
		askReached.Passed("clients reach the guest on either host, at the same address"),
	}, nil
}

// switchover swaps the roles of the two hosts.
func (s *stage) switchover(ctx context.Context, g *console.Guest) error {
	err := s.order(ctx, func() error {
		_, err := s.Client.Switchover(ctx, g.Name, console.SwitchoverRequest{Operator: s.Operator})
		return err
	})
	if err != nil {
		return fmt.Errorf("switch the guest over from %s to %s: %w", g.Primary, g.Replica, err)
	}
	return nil
}

// withRetry sends a request, and repeats it while the daemon is unavailable. If the connection broke after the request
// was sent, it may have been carried out, so it is not repeated.
func (s *stage) order(ctx context.Context, give func() error) error {
	for begun := time.Now(); ; {
		err := give()
		if !errors.Is(err, &console.Error{Code: console.CodeUnavailable}) || time.Since(begun) > servedTime || ctx.Err() != nil {
			return err
		}
		time.Sleep(orderAgain)
	}
}

var askReached = question("takeover.network", "Same network")

const reachAdvice = "Connect the NICs of both bridges to the same network (VLAN). " +
	"The switch must allow several MAC addresses per port (port security), and the hosts' firewalls must not drop bridged traffic (net.bridge.bridge-nf-call-iptables)."

// awaitReplies waits until every client has received a reply to a request sent from now on.
func (s *stage) served(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, servedTime)
	defer cancel()
	err := s.recorder.AwaitReplies(limited, s.recorder.Now(), clients)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("no response within %v", servedTime)
	}
	return err
}

// runScenario runs all rounds of one scenario.
func (s *stage) play(ctx context.Context, w way) ([]qualify.Check, error) {
	var all []round
	for i := range s.Rounds {
		r, err := s.round(ctx, w)
		if err != nil && ctx.Err() != nil {
			return nil, err
		}
		if err != nil {
			return []qualify.Check{judgeMissed(w.ask, s.name, fmt.Sprintf("%d of %d", i+1, s.Rounds), err)}, nil
		}
		s.run.Tell("  %d of %d: from %s to %s, no reply for %s", i+1, s.Rounds, r.from, r.to, duration(r.silentMs))
		all = append(all, r)
	}
	return []qualify.Check{judgeTakeover(w.ask, w.targetMs, all)}, nil
}

// evaluateMissed returns the check for a failover that did not happen. which names the round, as in "2 of 5".
func judgeMissed(ask qualify.Question, guest, which string, err error) qualify.Check {
	switch {
	case errors.Is(err, errNotHere):
		return ask.Skipped(err.Error())
	case errors.Is(err, errNotOrdered):
		return ask.NotDone(which+": "+err.Error(), "Check the load on the hosts' CPUs and the cluster network, then run it again.")
	}
	return ask.Failed(which+": "+err.Error(), lostAdvice(guest))
}

func lostAdvice(guest string) string {
	return fmt.Sprintf("Check `pollux events --guest %s` on both hosts, and the guest's process logs in run_dir/guests, which are kept until the next qualification.", textfmt.Shell(guest))
}

// round is the result of one failover.
type round struct {
	from, to string
	silentMs float64            // the longest time in which no client got a reply
	phasesMs map[string]float64 // phase durations on the new primary
}

// round runs one failover. It begins and ends with a protected guest that replies to all its clients.
func (s *stage) round(ctx context.Context, w way) (r round, err error) {
	before, err := s.protected(ctx)
	if err == nil {
		err = s.served(ctx)
	}
	if err != nil {
		return r, err
	}
	begin := s.recorder.Now()
	ordered := w.strike(ctx, s, before)
	if errors.Is(ordered, &console.Error{Code: console.CodeRefused}) {
		return r, ordered
	}
	after, err := s.await(ctx, servedTime, "the other host had taken over", func(g *console.Guest) (bool, error) { return w.over(before, g) })
	if err != nil && ordered != nil {
		return r, fmt.Errorf("%w: %w", errNotOrdered, ordered)
	}
	if err != nil {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, servedTime)
	defer cancel()
	if err := s.recorder.AwaitReplies(limited, s.recorder.Now(), 1); err != nil {
		return r, fmt.Errorf("no client received a reply within %v", servedTime)
	}
	r = round{from: before.Primary, to: after.Primary, phasesMs: map[string]float64{}}
	r.silentMs = float64(s.recorder.LongestSilence(begin, s.recorder.Now()).Duration()) / float64(time.Millisecond)
	if p := primary(after); p != nil {
		for _, phase := range phases {
			r.phasesMs[phase] = p.TimingsUs[phase].Max / 1000
		}
	}
	if _, err := s.protected(ctx); err != nil {
		return r, err
	}
	return r, s.served(ctx)
}
