package diagnosis

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

func TestReachability(t *testing.T) {
	type rounds struct {
		count    int
		outcome  Outcome
		received bool
		theirs   Reception
	}
	quiet, busy := Reception{Lost: time.Minute, Quiet: time.Minute}, Reception{Lost: time.Minute, Received: true}
	lost := func(n int) rounds { return rounds{count: n, outcome: FrameLost} }
	arrived, silent := rounds{count: 1, outcome: FrameArrived}, rounds{count: 500}
	for name, c := range map[string]struct {
		rounds          []rounds
		want            Reach
		untagged, third bool
		stall           time.Duration
	}{
		"one lost frame":              {rounds: []rounds{arrived, lost(1)}, want: Reachable},
		"nine of ten are lost":        {rounds: slices.Repeat([]rounds{arrived, lost(9)}, 20)},
		"spanning tree":               {rounds: []rounds{lost(16)}},
		"a stalled host":              {rounds: []rounds{lost(3)}, stall: time.Hour},
		"an old or dead peer":         {rounds: []rounds{arrived, silent}},
		"no other traffic":            {rounds: []rounds{lost(18)}, want: Separated},
		"one direction":               {rounds: []rounds{{20, FrameArrived, false, quiet}}, want: Separated},
		"traffic on both":             {rounds: []rounds{{20, FrameLost, true, busy}, {60, FrameLost, false, busy}}, want: Separated},
		"traffic here":                {rounds: []rounds{{20, FrameLost, true, quiet}}, want: MissingThere},
		"traffic there":               {rounds: []rounds{{20, FrameLost, false, busy}}, want: MissingHere},
		"traffic has ended here":      {rounds: []rounds{{20, FrameLost, true, busy}, {160, FrameLost, false, busy}}, want: MissingHere},
		"a third host is reachable":   {rounds: []rounds{{20, FrameLost, false, quiet}}, third: true, want: MissingThere},
		"this daemon has restarted":   {rounds: []rounds{{1, FrameLost, false, busy}}, want: Separated},
		"then the peer's has too":     {rounds: []rounds{{1, FrameLost, false, quiet}, lost(1)}, want: Separated},
		"after a failover":            {rounds: []rounds{{20, FrameLost, false, busy}, silent}, want: MissingHere},
		"repaired after a failover":   {rounds: []rounds{{20, FrameLost, false, busy}, {count: 1, received: true}}},
		"repaired":                    {rounds: []rounds{lost(50), arrived}, want: Reachable},
		"the peer skips the test":     {rounds: []rounds{lost(50), {count: 1, outcome: NotSent}}},
		"a trunk without native VLAN": {rounds: []rounds{{50, FrameLost, false, quiet}}, untagged: true},
		"the wrong access VLAN":       {rounds: []rounds{{50, FrameLost, true, busy}}, untagged: true, want: Separated},
	} {
		n, now := Reachability{Untagged: c.untagged}, time.Hour
		n.SetPeers(now, []string{"b", "c"})
		for _, r := range c.rounds {
			for range r.count {
				if now += 2*time.Second + c.stall; n.Suspect() {
					n.Listened(2*time.Second, r.received)
				}
				if n.Record(now, "b", r.outcome, r.theirs); c.third {
					n.Record(now, "c", FrameArrived, Reception{})
				}
			}
		}
		if got := n.Results()["b"]; got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestEvacuationWithAMissingVLAN(t *testing.T) {
	a := raftstate.Assignment{Primary: raftstate.ProcessID{Host: "a"}, Replica: raftstate.ProcessID{Host: "b"}, Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{Bridge: "lan", VLAN: 20}}}}
	for _, c := range []struct {
		local       fencing.Standing
		here, there Reach
		moves       bool
	}{
		{fencing.Works, "", "", true},
		{fencing.Works, Separated, Separated, false},
		{fencing.Works, MissingThere, "", false},
		{fencing.Works, "", MissingHere, false},
		{fencing.Works, MissingHere, MissingThere, true},
		{fencing.Lost, Separated, Separated, true},
	} {
		here := Condition{Failing: "memory errors", Networks: map[string]Network{"lan/20": {State: c.local, Peers: map[string]Reach{"b": c.here}}}}
		there := Condition{Networks: map[string]Network{"lan/20": {State: fencing.Works, Peers: map[string]Reach{"a": c.there}}}}
		if m := Evaluate(a, here, there); (m.Why != "") != c.moves {
			t.Errorf("%+v: %q", c, m.Why)
		}
	}
}
