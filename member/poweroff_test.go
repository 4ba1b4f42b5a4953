package member

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func TestGuestPowersItselfOff(t *testing.T) {
	t.Parallel()
	a, s, ctx := founder(t), spec(), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s.Hosts, s.Cmdline = []string{"a"}, "agent only"
	a.make("g", s, runsOn("a"))
	must(a.client.Reset(ctx, "g", console.ResetRequest{}))
	a.eventually("an alarm", func() bool { return a.alarm(alarms.GuestHalted, "") != nil })
	must(a.client.Stop(ctx, "g", console.StopRequest{}))
	a.eventually("no alarm", func() bool { return a.alarm(alarms.GuestHalted, "") == nil })

	must(a.client.SetPoweroff(ctx, "g", console.SetPoweroffRequest{OnPoweroff: raftstate.PoweroffRestart}))
	must(a.client.Start(ctx, "g", console.StartRequest{}))
	must(a.client.Agent(ctx, "g", console.AgentRequest{Command: "shutdown"}))
	a.sees("a requested shutdown holds", func(g *console.Guest) bool { return g.State == "stopped" && g.Assignment.Halted == "" })

	must(a.client.Start(ctx, "g", console.StartRequest{}))
	term := a.sees("running", runsOn("a")).Term
	must(a.client.Reset(ctx, "g", console.ResetRequest{}))
	a.sees("a restart", func(g *console.Guest) bool { return g.Term > term && g.Desired == raftstate.DesiredRunning })
}

func TestStopWhenThePrimaryMovesOrIsLost(t *testing.T) {
	t.Parallel()
	_, b, w := trio(t, func(m *machine) { m.cfg.Timeouts.Standby = config.Duration(2 * time.Second) })
	s, ctx := spec(), t.Context()
	s.Cmdline, s.StopMS = "switching", raftstate.MaxStopMS
	w.make("g", s, protectedBy("a", "b"))
	if _, err := w.client.Stop(ctx, "g", console.StopRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	w.eventually("the forced stop is the last change", func() bool {
		story, err := w.client.Story(ctx, "g")
		return err == nil && strings.Contains(story.Sentences[0], "forced off on request")
	})

	s = spec()
	s.Hosts = []string{"b"}
	w.make("h", s, runsOn("b"))
	b.stop()
	if _, err := w.client.Stop(ctx, "h", console.StopRequest{}); err == nil || !strings.Contains(err.Error(), "host b is not responding. The stop is recorded") {
		t.Errorf("stop on a lost host: %v", err)
	}
}
