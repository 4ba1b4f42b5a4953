package scheduler

import (
	"reflect"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var noon = time.Unix(1_800_000_000, 0)

func TestTheTurn(t *testing.T) {
	var seen lockWatch
	for i, c := range []struct {
		version uint64
		own     bool
		after   time.Duration
		free    bool
	}{
		{0, false, 0, true},
		{5, true, 0, true},
		{7, false, time.Hour, false},
		{7, false, time.Hour + stepTimeout, false}, // its step may still be under way
		{9, false, time.Hour + lockTimeout, false}, // it has taken another one
		{9, false, time.Hour + 2*lockTimeout, true},
	} {
		if free := seen.free(c.version, c.own, noon.Add(c.after)); free != c.free {
			t.Errorf("%d: %v", i, free)
		}
	}
}

func TestAHostIsShunnedForLongerEachTime(t *testing.T) {
	var m history
	now := noon
	for _, long := range []time.Duration{30 * time.Second, 2 * time.Minute, 8 * time.Minute, 32 * time.Minute, time.Hour, time.Hour} {
		m.backOff("g", "c", now)
		now = now.Add(long)
		if before, after := m.report(now.Add(-time.Second)), m.report(now); before == nil || !reflect.DeepEqual(before.Refused["g"], []string{"c"}) || after != nil {
			t.Errorf("after %v: %+v, then %+v", long, before, after)
		}
	}
	if m.report(now.Add(2 * maxBackoff)); len(m.backoffs) > 0 {
		t.Errorf("never forgotten: %v", m.backoffs)
	}
}

func TestWhatTheLeaderRemembers(t *testing.T) {
	var m history
	a := raftstate.Assignment{Guest: "g", Term: 3, Mode: raftstate.Protected, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	poll := func(after time.Duration, coming int) *placement.Pool {
		pool := &placement.Pool{Hosts: []placement.Host{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Guests: []placement.Guest{{MovingTo: coming}}}
		m.observe(&clusterview.ClusterView{Now: noon.Add(after), Guests: []clusterview.Guest{{Assignment: a}}}, pool, 10*time.Minute)
		return pool
	}
	is := func(what string, p *placement.Pool, rests, stirred, ineligible bool) {
		t.Helper()
		if g := p.Guests[0]; g.Cooldown != rests || p.Unsettled != stirred || g.Ineligible.Has(2) != ineligible {
			t.Errorf("%s: %+v", what, p)
		}
	}
	is("a new leader knows nothing", poll(0, placement.None), true, true, false)
	is("after a minute", poll(time.Minute, placement.None), true, false, false)
	is("after the timeout", poll(10*time.Minute, placement.None), false, false, false)
	a.Term++
	is("a switchover", poll(11*time.Minute, placement.None), true, false, false)
	m.noteMove("g", "c")
	a.Spec.Hosts = []string{"a", "c", "b"}
	is("a move", poll(time.Hour, 2), true, true, false)
	a.Spec.Hosts = []string{"a", "b"}
	is("that was given up", poll(2*time.Hour, placement.None), true, true, true)
}

// A forecast is made anew when something has changed, and not for each who asks.
func TestFingerprint(t *testing.T) {
	made := func() *clusterview.ClusterView {
		free := uint64(1)
		return &clusterview.ClusterView{
			Index: 7, Members: []clusterview.Member{{Name: "a"}}, Guests: []clusterview.Guest{{Health: health.Health{State: health.Protected}}},
			Hosts: map[string]peers.HostInfo{"a": {FreeBytes: &free, Offer: &hostinfo.Offer{}, Placing: &hostinfo.Placing{}}},
		}
	}
	for name, c := range map[string]struct {
		change func(*clusterview.ClusterView)
		same   bool
	}{
		"later":               {func(p *clusterview.ClusterView) { p.Now = noon }, true},
		"disks grow":          {func(p *clusterview.ClusterView) { *p.Hosts["a"].FreeBytes = 0 }, true},
		"an entry":            {func(p *clusterview.ClusterView) { p.Index++ }, false},
		"a host is silent":    {func(p *clusterview.ClusterView) { clear(p.Hosts) }, false},
		"a host lacks a file": {func(p *clusterview.ClusterView) { p.Hosts["a"].Offer.Lacks = []string{"x"} }, false},
		"a host has refused":  {func(p *clusterview.ClusterView) { p.Hosts["a"].Placing.Refused = map[string][]string{"g": {"b"}} }, false},
		"a guest is spoilt":   {func(p *clusterview.ClusterView) { p.Guests[0].Health.State = health.Unprotected }, false},
	} {
		p := made()
		if c.change(p); (fingerprint(p) == fingerprint(made())) != c.same {
			t.Errorf("%s: the same: %v", name, !c.same)
		}
	}
}
