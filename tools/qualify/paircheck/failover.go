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
	replyTimeout           = time.Minute
	linearizabilityTimeout = 2 * time.Minute // limits the search for a linearization
	retryInterval          = 500 * time.Millisecond
	minHang                = 2 * time.Second // minimum duration of a process hang or a cut link
	setupTimeout           = 5 * time.Minute
	roundTimeout           = 2 * protectTimeout
)

// scenario is a way to fail over the test guest that affects no other guest.
type scenario struct {
	question qualify.Question
	targetMs float64
	// inject triggers the failover, and returns once the request has been carried out.
	inject func(ctx context.Context, s *testRun, g *console.Guest) error
	// failedOver reports whether the guest has failed over since before. It is true at once if inject has waited for
	// that.
	failedOver func(before, now *console.Guest) (bool, error)
}

var (
	// errUnsupported means that a scenario cannot be tested on these hosts.
	errUnsupported = errors.New("cannot be tested")
	// errRequestUnconfirmed means that it is unknown whether the fault was injected at all.
	errRequestUnconfirmed = errors.New("the hosts' daemons did not respond in time")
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
			why, prefixed := strings.CutPrefix(f.Text, ipc.CommandDamage+": ")
			if f.Cause == ipc.DamageRefused || prefixed {
				return false, fmt.Errorf("%w on %s: %s", errUnsupported, p.Host, why)
			}
		}
	}
	return moved(before, now)
}

// termAdvanced reports whether the guest continues in a new term, on either host.
func termAdvanced(before, now *console.Guest) (bool, error) { return now.Term > before.Term, nil }

func fault(q func(*testRun) console.FaultRequest) func(context.Context, *testRun, *console.Guest) error {
	return func(ctx context.Context, s *testRun, g *console.Guest) error {
		r := q(s)
		r.Operator = s.Operator
		return s.withRetry(ctx, func() error {
			_, err := s.Client.Fault(ctx, g.Name, r)
			return err
		})
	}
}

var scenarios = []scenario{
	{
		question: question("takeover.switchover", "Planned switchover"), targetMs: 10, failedOver: moved,
		inject: func(ctx context.Context, s *testRun, g *console.Guest) error { return s.switchover(ctx, g) },
	},
	{
		question: question("takeover.killed", "Process killed"), targetMs: 30, failedOver: moved,
		inject: fault(func(*testRun) console.FaultRequest {
			return console.FaultRequest{Fault: "process", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}}
		}),
	},
	{
		question: question("takeover.silent", "Process hung"), targetMs: 150, failedOver: moved,
		inject: fault(func(s *testRun) console.FaultRequest {
			return console.FaultRequest{Fault: "process", Process: &ipc.ProcessFault{Kind: ipc.ProcessHangs, Seconds: s.hangDuration().Seconds()}}
		}),
	},
	{
		question: question("takeover.link", "Replication interrupted"), targetMs: 150, failedOver: termAdvanced,
		inject: fault(func(s *testRun) console.FaultRequest {
			return console.FaultRequest{Fault: "link", Link: &ipc.LinkFault{Link: ipc.AllLinks, Kind: ipc.LinkCut, Seconds: s.hangDuration().Seconds()}}
		}),
	},
	{
		question: question("takeover.memory", "Memory damaged"), targetMs: 20, failedOver: movedAfterDamage,
		inject: fault(func(*testRun) console.FaultRequest {
			return console.FaultRequest{Fault: "memory", State: ipc.PageDirty}
		}),
	},
}

func question(id, title string) qualify.Question {
	return qualify.Question{ID: id, Area: areaFailovers, Title: title}
}

// testRun is the test guest with its clients.
type testRun struct {
	*pair
	*trial
	lan      *lan
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	ended    chan error // receives the workload's result
}

// hangDuration returns how long a hang or a cut link lasts: long enough that the other host has certainly requested a
// failover.
func (s *testRun) hangDuration() time.Duration {
	silence := time.Duration(max(s.a.SilenceMs, s.b.SilenceMs) * float64(time.Millisecond))
	return min(max(minHang, 4*silence), ipc.MaxProcessHang)
}

// checkFailovers fails over a test guest in each scenario, while clients verify every reply.
func (p *pair) checkFailovers(ctx context.Context, network hostinfo.Network) {
	l, err := newLAN(network.Bridge)
	if err != nil {
		p.run.Add(failoverGuestQuestion.NotDone(err.Error(), "Run it as root on one of the two hosts."))
		return
	}
	defer l.close()
	t, guestCtx := startTrial(ctx, p.Client, console.TrialRequest{
		Name: console.NewTrialName(), With: p.With, Bridge: network.Name, MAC: guestMAC(), Address: l.guestAddress(), Operator: p.Operator,
	})
	defer func() {
		p.run.Progressf("deleting guest %s", t.name)
		if err := t.remove(ctx); err != nil {
			p.run.Add(question("takeover.removed", "Removal").Warning(err.Error(), "Check pollux guest list in a minute. If the guest remains, use pollux guest stop and pollux guest delete."))
		}
	}()
	s := &testRun{pair: p, trial: t, lan: l, recorder: lincheck.NewRecorder(), ended: make(chan error, 1)}
	working, stop := context.WithCancel(guestCtx)
	defer stop()
	if !p.run.Do(ctx, steps.Step{Question: failoverGuestQuestion, Limit: setupTimeout, Run: whileGuestExists(guestCtx, func(ctx context.Context) ([]qualify.Check, error) {
		return s.setUp(ctx, working)
	})}) {
		return
	}
	for _, w := range scenarios {
		p.run.Do(ctx, steps.Step{Question: w.question, Limit: time.Duration(p.Rounds) * roundTimeout, Run: whileGuestExists(guestCtx, func(ctx context.Context) ([]qualify.Check, error) {
			return s.runScenario(ctx, w)
		})})
	}
	s.finish(ctx, guestCtx)
}

// setUp waits for the guest and starts its clients. It then runs the guest once on each host, because failovers cannot
// be evaluated unless clients reach it on both.
func (s *testRun) setUp(ctx, working context.Context) ([]qualify.Check, error) {
	begun := time.Now()
	g, err := s.protected(ctx)
	if err != nil {
		return nil, err
	}
	took := time.Since(begun)
	s.run.Progressf("guest %s runs on %s, its replica is on %s", g.Name, g.Primary, g.Replica)
	s.workload = &lincheck.Workload{Dial: s.lan.dial, Recorder: s.recorder, Think: time.Millisecond, Connections: clients, Prefix: "check"}
	go func() { s.ended <- s.workload.Run(working, 0) }()
	if err := s.awaitReplies(ctx); err != nil {
		return []qualify.Check{reachableQuestion.Failed(fmt.Sprintf("clients on the bridge of %s cannot reach the guest on %s: %v", s.here, g.Primary, err), reachAdvice).Vital()}, nil
	}
	for range 2 {
		if err := s.switchover(ctx, g); err != nil {
			return nil, err
		}
		if g, err = s.protected(ctx); err != nil {
			return nil, err
		}
		if err := s.awaitReplies(ctx); err != nil {
			return []qualify.Check{reachableQuestion.Failed(fmt.Sprintf("the guest runs on %s, and clients on the bridge of %s can no longer reach it (%v): the two bridges are not on the same network", g.Primary, s.here, err), reachAdvice).Vital()}, nil
		}
	}
	return []qualify.Check{
		failoverGuestQuestion.Passed(fmt.Sprintf("protected %s after the request", duration(float64(took.Milliseconds())))),
		reachableQuestion.Passed("clients reach the guest on either host, at the same address"),
	}, nil
}

// switchover swaps the roles of the two hosts.
func (s *testRun) switchover(ctx context.Context, g *console.Guest) error {
	err := s.withRetry(ctx, func() error {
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
func (s *testRun) withRetry(ctx context.Context, send func() error) error {
	for begun := time.Now(); ; {
		err := send()
		if !errors.Is(err, &console.Error{Code: console.CodeUnavailable}) || time.Since(begun) > replyTimeout || ctx.Err() != nil {
			return err
		}
		time.Sleep(retryInterval)
	}
}

var reachableQuestion = question("takeover.network", "Same network")

const reachAdvice = "Connect the NICs of both bridges to the same network (VLAN). " +
	"The switch must allow several MAC addresses per port (port security), and the hosts' firewalls must not drop bridged traffic (net.bridge.bridge-nf-call-iptables)."

// awaitReplies waits until every client has received a reply to a request sent from now on.
func (s *testRun) awaitReplies(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	err := s.recorder.AwaitReplies(limited, s.recorder.Now(), clients)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("no response within %v", replyTimeout)
	}
	return err
}

// runScenario runs all rounds of one scenario.
func (s *testRun) runScenario(ctx context.Context, w scenario) ([]qualify.Check, error) {
	var all []round
	for i := range s.Rounds {
		r, err := s.round(ctx, w)
		if err != nil && ctx.Err() != nil {
			return nil, err
		}
		if err != nil {
			return []qualify.Check{evaluateMissed(w.question, s.name, fmt.Sprintf("%d of %d", i+1, s.Rounds), err)}, nil
		}
		s.run.Progressf("  %d of %d: from %s to %s, no reply for %s", i+1, s.Rounds, r.from, r.to, duration(r.silentMs))
		all = append(all, r)
	}
	return []qualify.Check{evaluateFailover(w.question, w.targetMs, all)}, nil
}

// evaluateMissed returns the check for a failover that did not happen. which names the round, as in "2 of 5".
func evaluateMissed(q qualify.Question, guest, which string, err error) qualify.Check {
	switch {
	case errors.Is(err, errUnsupported):
		return q.Skipped(err.Error())
	case errors.Is(err, errRequestUnconfirmed):
		return q.NotDone(which+": "+err.Error(), "Check the load on the hosts' CPUs and the cluster network, then run it again.")
	}
	return q.Failed(which+": "+err.Error(), lostAdvice(guest))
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
func (s *testRun) round(ctx context.Context, w scenario) (r round, err error) {
	before, err := s.protected(ctx)
	if err == nil {
		err = s.awaitReplies(ctx)
	}
	if err != nil {
		return r, err
	}
	begin := s.recorder.Now()
	injectErr := w.inject(ctx, s, before)
	if errors.Is(injectErr, &console.Error{Code: console.CodeRefused}) {
		return r, injectErr
	}
	after, err := s.await(ctx, replyTimeout, "the other host had taken over", func(g *console.Guest) (bool, error) { return w.failedOver(before, g) })
	if err != nil && injectErr != nil {
		return r, fmt.Errorf("%w: %w", errRequestUnconfirmed, injectErr)
	}
	if err != nil {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	if err := s.recorder.AwaitReplies(limited, s.recorder.Now(), 1); err != nil {
		return r, fmt.Errorf("no client received a reply within %v", replyTimeout)
	}
	r = round{from: before.Primary, to: after.Primary, phasesMs: map[string]float64{}}
	r.silentMs = float64(s.recorder.LongestSilence(begin, s.recorder.Now()).Duration()) / float64(time.Millisecond)
	if p := primaryStatus(after); p != nil {
		for _, phase := range phases {
			r.phasesMs[phase] = p.TimingsUs[phase].Max / 1000
		}
	}
	if _, err := s.protected(ctx); err != nil {
		return r, err
	}
	return r, s.awaitReplies(ctx)
}
