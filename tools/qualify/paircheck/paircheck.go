package paircheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

// Options selects the pair and configures its qualification.
type Options struct {
	Client   *console.Client // connected to this host's daemon
	With     string          // the other host
	Bridge   string          // the test guest's bridge, as guests name it; empty: one that both hosts have
	Rounds   int             // failovers per scenario; 0: DefaultRounds
	Operator string
}

const (
	// DefaultRounds is the default number of failovers per scenario.
	DefaultRounds = 5
	// MaxRounds is the maximum of Options.Rounds.
	MaxRounds = 1000

	queryTimeout = time.Minute
	linkTimeout  = 2 * time.Minute
	// syncTimeout is how long to wait for another guest's replica to finish synchronizing, which needs the links.
	syncTimeout      = 5 * time.Minute
	syncPollInterval = time.Second
)

// pair holds what is known about the two hosts.
type pair struct {
	Options
	here        string // this host's name
	status      *console.ClusterStatus
	quarantined []raftstate.Quarantine
	a, b        *console.Survey // surveys of this host and of the other
	run         *steps.Runner
}

// Qualify checks whether this host and another one can protect guests, and adds the results to r. It returns an error
// if the two hosts are not a pair that it can query.
func Qualify(ctx context.Context, o Options, run *steps.Runner, r *qualify.Report) error {
	o.Rounds = cmp.Or(o.Rounds, DefaultRounds)
	p := &pair{Options: o, run: run}
	if err := p.survey(ctx); err != nil {
		if ctx.Err() != nil {
			return errors.New("interrupted before any check ran")
		}
		return err
	}
	for _, s := range []*console.Survey{p.a, p.b} {
		r.AddMachine(identity(s))
	}
	members := evaluateMembers(p.status, p.quarantined, p.here, p.With)
	run.Add(members...)
	fits := p.checkCPUs(ctx)
	linked := p.checkLinks(ctx)
	run.Add(evaluateClocks(p.a, p.b)...)
	run.Add(evaluateDisks(p.a, p.b)...)
	capacity := evaluateCapacity(p.a, p.b)
	run.Add(capacity...)
	network, found := evaluateNetwork(p.a, p.b, p.Bridge, p.usedNetworks())
	run.Add(found...)
	switch {
	case ctx.Err() != nil:
		run.Add(failoverGuestQuestion.NotDone("interrupted", "Run it again and let it finish."))
	case !fits || !linked || !allPassed(capacity) || network.Name == "" || !allPassed(members):
		run.Add(failoverGuestQuestion.NotDone("no test guest was started, because it could not have been protected", "Fix the failed checks, then run it again."))
	default:
		if p.awaitIdle(ctx) {
			p.checkFailovers(ctx, network)
		}
	}
	p.clockRate(ctx)
	return nil
}

var failoverGuestQuestion = qualify.Question{ID: "takeover.guest", Area: areaFailovers, Title: "Test guest"}

// allPassed reports whether later steps can rely on these checks: none has failed or is open. Warnings count as passed.
func allPassed(checks []qualify.Check) bool {
	return !slices.ContainsFunc(checks, func(c qualify.Check) bool { return c.Result == qualify.Failed || c.Open })
}

// survey fetches the cluster's status and the surveys of both hosts.
func (p *pair) survey(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if p.status, err = p.Client.Status(ctx); err != nil {
		return err
	}
	p.here = p.status.Host
	if err := checkPeer(p.status, p.With); err != nil {
		return err
	}
	f, err := p.Client.Fencing(ctx)
	if err != nil {
		return err
	}
	p.quarantined = f.KeptOut
	p.run.Progressf("collecting information from hosts %s and %s", p.here, p.With)
	if p.a, err = p.Client.Survey(ctx, p.here, console.SurveyRequest{}); err == nil {
		p.b, err = p.Client.Survey(ctx, p.With, console.SurveyRequest{})
	}
	return err
}

// checkPeer returns an error if the host named with cannot be paired with the connected member.
func checkPeer(s *console.ClusterStatus, with string) error {
	if s.Role != "host" {
		return console.Errorf(console.CodeRefused, "%s is a witness and runs no guests: run this on one of the two hosts", s.Host)
	}
	var others []string
	for _, m := range s.Members {
		if m.Role == "host" && m.Name != s.Host {
			others = append(others, m.Name)
		}
	}
	switch {
	case with == s.Host:
		return console.Errorf(console.CodeInvalid, "%s is this host: specify the other one", with)
	case len(others) == 0:
		return console.Errorf(console.CodeInvalid, "%s is the only host in the cluster: add another one first (pollux token)", s.Host)
	case !slices.Contains(others, with):
		return console.Errorf(console.CodeInvalid, "%q is not another host of this cluster; choose from %v", with, others)
	}
	return nil
}

func identity(s *console.Survey) qualify.Machine {
	m := s.Machine
	return qualify.Machine{
		Name: s.Host, Vendor: m.Vendor, Product: m.Product, Serial: m.Serial, Firmware: m.Firmware, Processor: m.Processor, Processors: m.Processors,
		MemoryBytes: s.MemoryBytes, Kernel: m.Kernel, OperatingSystem: m.OperatingSystem, Version: s.Version,
	}
}

// checkCPUs uses dry runs to find the CPU policies with which guests can run on both hosts.
func (p *pair) checkCPUs(ctx context.Context) bool {
	if none := evaluateKVM(p.a, p.b); none != nil {
		p.run.Add(none...)
		return false
	}
	return p.run.Do(ctx, steps.Step{Question: policyQuestion, Limit: queryTimeout, Run: func(ctx context.Context) ([]qualify.Check, error) {
		dryRun := func(policy string, hosts ...string) error {
			_, err := p.Client.Create(ctx, console.CreateRequest{Name: console.NewTrialName(), Spec: minimalSpec(policy, hosts), DryRun: true})
			return err
		}
		var all []policy
		for _, name := range []string{"pair", "host", "x86-64-v2", "x86-64-v3", "x86-64-v4"} {
			all = append(all, policy{name: name, here: dryRun(name, p.here), there: dryRun(name, p.With), both: dryRun(name, p.here, p.With), back: dryRun(name, p.With, p.here)})
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return evaluateCPUs(p.status, p.here, p.With, all), nil
	}})
}

// minimalSpec returns the spec of a small guest with the given CPU policy.
func minimalSpec(policy string, hosts []string) raftstate.Spec {
	return raftstate.Spec{Hosts: hosts, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1, CPU: raftstate.CPUSpec{Policy: policy}}
}

// checkLinks measures each link separately. It reports whether at least one can carry checkpoints.
func (p *pair) checkLinks(ctx context.Context) bool {
	var measurements []console.LinkGauge
	for i := range p.a.Links {
		q := linkQuestion
		q.Title = fmt.Sprintf("Link %d", i)
		p.run.Do(ctx, steps.Step{Question: q, Limit: linkTimeout, Run: func(ctx context.Context) ([]qualify.Check, error) {
			g, err := p.Client.GaugeLink(ctx, p.With, console.LinkRequest{Link: i})
			if err != nil {
				return nil, err
			}
			measurements = append(measurements, *g)
			return append(evaluateLink(p.a, p.b, g), evaluatePorts(g)...), nil
		}})
	}
	p.run.Add(evaluateLinks(p.a, p.b, measurements)...)
	return slices.ContainsFunc(measurements, carriesCheckpoints)
}

// usedNetworks returns the networks of the guests that have both hosts.
func (p *pair) usedNetworks() (names []string) {
	for _, g := range p.status.Guests {
		if slices.Contains(g.Spec.Hosts, p.here) && slices.Contains(g.Spec.Hosts, p.With) {
			for _, n := range g.Spec.Nets {
				names = append(names, n.Bridge)
			}
		}
	}
	return names
}

// awaitIdle waits until no guest on the two hosts is synchronizing its replica and no test guest of an earlier
// qualification is left. It reports whether that happened in time.
func (p *pair) awaitIdle(ctx context.Context) bool {
	reported := ""
	for begun := time.Now(); ; {
		guests, err := p.Client.Guests(ctx)
		if err != nil {
			p.run.Add(failoverGuestQuestion.NotDone(err.Error(), "Check pollux status, then run it again."))
			return false
		}
		what := busyReason(guests, p.here, p.With)
		if what == "" {
			return true
		}
		if what != reported {
			reported = what
			p.run.Progressf("waiting: %s", what)
		}
		if time.Since(begun) > syncTimeout {
			p.run.Add(failoverGuestQuestion.NotDone(what, "Wait for it to finish (pollux status --watch), then run it again."))
			return false
		}
		select {
		case <-time.After(syncPollInterval):
		case <-ctx.Done():
			p.run.Add(failoverGuestQuestion.NotDone("interrupted", "Run it again and let it finish."))
			return false
		}
	}
}

// busyReason describes a guest that would interfere with a test guest, or suffer from it. It returns "" if there is
// none.
func busyReason(guests []console.Guest, hosts ...string) string {
	for _, g := range guests {
		switch {
		case !slices.ContainsFunc(hosts, func(h string) bool { return slices.Contains(g.Spec.Hosts, h) }):
		case g.Assignment.IsTrial():
			return fmt.Sprintf("guest %s from another qualification still exists", g.Name)
		case g.State == "syncing" || g.Assignment.AwaitsMemory():
			return fmt.Sprintf("the replica of guest %s is synchronizing", g.Name)
		}
	}
	return ""
}

// clockRate compares the rates of the two clocks over the whole qualification.
func (p *pair) clockRate(ctx context.Context) {
	p.run.Do(ctx, steps.Step{Question: clockRateQuestion, Limit: queryTimeout, Run: func(ctx context.Context) ([]qualify.Check, error) {
		s, err := p.Client.Survey(ctx, p.With, console.SurveyRequest{ClockOnly: true})
		if err != nil {
			return nil, err
		}
		return []qualify.Check{evaluateClockRate(p.here, p.With, p.b.Clock, s.Clock)}, nil
	}})
}
