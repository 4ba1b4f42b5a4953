package lab

import (
	"context"
	"strings"
	"testing"
)

// served is a small guest of ours on a pair, with clients that record every request and its reply.
type served struct {
	*trial
	*clients
}

// serve makes a pair of the lab's hosts, which must be two, and starts the guest on it.
func serve(ctx context.Context, t *testing.T, options Options, create ...string) *served {
	t.Helper()
	s := &served{trial: try(ctx, t, options)}
	address := LAN.Address(firstMachine - 2).String()
	s.start(ctx, append([]string{"--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1",
		"--disk", "size=16M", "--net", "bridge=lan", "--cmdline", "quiet=1 ip=" + address + "/24"}, create...)...)
	s.clients = call(ctx, s.trial, address, servedThink)
	return s
}

// protected waits until the guest is protected, and answers.
func (s *served) protected(ctx context.Context) {
	s.Helper()
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.answers(ctx)
}

// outlives pulls the plug of the guest's host. The guest goes on on the other one, with the same connections.
func (s *served) outlives(ctx context.Context, host, other *Host) {
	s.Helper()
	s.must("it runs on "+host.Name, s.c.WaitPrimary(ctx, "g", host)) // or the power cut would cause no failover
	began := s.recorder.Now()
	s.must("the plug of "+host.Name+" is pulled", host.PowerCut())
	s.answers(ctx)
	s.must("it runs on "+other.Name, s.c.WaitPrimary(ctx, "g", other))
	s.Logf("the clients had no answer for %.1f s", s.recorder.LongestSilence(began, s.recorder.Now()).Duration().Seconds())
}

// A guest survives a shutdown of its replica's host and a power cut of its own: no acknowledged write is lost, and no
// connection. HOST selects the CPU vendor.
func TestFailover(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := serve(ctx, t, Options{}, "--hosts", "a,b")
	s.protected(ctx)
	s.shutDownReplica(ctx)
	s.must("b is on again", s.l.Host("b").PowerOn(ctx))
	s.protected(ctx)
	s.outlives(ctx, s.l.Host("a"), s.l.Host("b"))
	s.checkReports(ctx, s.l.Host("b"), "guest g failed over from host a to host b")
	s.verifyHistory(ctx)
}

// checkReports checks what a host reports about the guest's last change, and that the monthly report includes the
// guest.
func (s *served) checkReports(ctx context.Context, host *Host, want string) {
	s.Helper()
	story, err := host.Exec(ctx, "pollux", "why", "g")
	s.must("why", err)
	report, err := host.Exec(ctx, "pollux", "report")
	s.must("the report", err)
	s.Logf("%s\n%s", story, report)
	if !strings.Contains(story, want) || !strings.Contains(report, "\ng ") {
		s.Errorf("%s is missing, or the guest is in the report", want)
	}
}
