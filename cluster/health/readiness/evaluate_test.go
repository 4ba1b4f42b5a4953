package readiness

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// pair are the hosts a and b, and the witness w.
func pair(silent ...string) []Member {
	all := []Member{{Name: "a", Host: true, Voter: true, Responding: true}, {Name: "b", Host: true, Voter: true, Responding: true}, {Name: "w", Voter: true, Responding: true}}
	for i := range all {
		for _, s := range silent {
			all[i].Responding = all[i].Responding && all[i].Name != s
		}
	}
	return all
}

// guest is one that runs on a host, and has its replica on another one or none.
func guest(name, state, on, replica string) GuestFacts {
	a := raftstate.Assignment{Guest: name, Desired: raftstate.DesiredRunning, Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: on, Incarnation: 1}, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	if replica != "" {
		a.Mode, a.Replica = raftstate.Protected, raftstate.ProcessID{Host: replica, Incarnation: 2}
	}
	if state == health.Stopped {
		a.Mode, a.Desired = raftstate.Stopped, raftstate.DesiredStopped
	}
	return GuestFacts{Guest: a, Health: health.Health{State: state}}
}

func single(name, on string) GuestFacts {
	g := guest(name, health.Solo, on, "")
	g.Guest.Spec.Hosts = []string{on}
	return g
}

// starts is a guest that should run, and whose host lacks something for it.
func starts(name, disk string) GuestFacts {
	g := guest(name, health.Starting, "", "")
	g.Guest.Mode, g.Guest.CurrentDisk.Host = raftstate.Stopped, disk
	return g
}

// The first thing that people read, and what the loss of each machine would do.
func TestEvaluate(t *testing.T) {
	ehr, pacs := guest("ehr", health.Protected, "a", "b"), guest("pacs", health.Protected, "b", "a")
	trial, stops := guest("qualify-0123456789ab", health.Solo, "a", ""), guest("old", health.Stopping, "b", "")
	trial.Guest.Spec.Test, trial.Guest.Spec.Kernel, stops.Guest.Desired = true, raftstate.TrialKernel, raftstate.DesiredStopped
	for _, c := range []struct {
		name     string
		members  []Member
		guests   []GuestFacts
		sentence string
		safe     bool
		lost     string // by member: guests that would not survive its loss
		mayEnd   string // hosts, and what would move
	}{
		{"nothing is there", pair(), nil, "There are no guests yet.", true, "", "a b"},
		{"nothing runs", pair(), []GuestFacts{guest("ehr", health.Stopped, "", "")}, "No guest is running.", true, "", "a b"},
		{"one", pair(), []GuestFacts{ehr}, "Guest ehr is protected.", true, "", "a:ehr b"},
		{"two", pair(), []GuestFacts{ehr, pacs}, "All 2 guests are protected.", true, "", "a:ehr b:pacs"},
		{"and one that is stopped", pair(), []GuestFacts{ehr, pacs, guest("old", health.Stopped, "", "")}, "All 2 running guests are protected.", true, "", "a:ehr b:pacs"},

		{"one without a second host", pair(), []GuestFacts{ehr, pacs, single("lab", "a")}, "Guest lab has no second host.", false, "a:lab", "b:pacs"},
		{"three of four", pair(), []GuestFacts{ehr, single("alone", "a"), single("first", "b"), single("test", "b")}, "3 guests have no second host.", false, "a:alone b:first,test", ""},
		{"and another one without a replica", pair(), []GuestFacts{guest("ehr", health.Solo, "a", ""), single("first", "b"), single("test", "b")},
			"Guest ehr would not survive the loss of host a, and 2 guests have no second host.", false, "a:ehr b:first,test", ""},
		{"one that can't start", pair(), []GuestFacts{ehr, starts("lab", "a")}, "Guest lab has not started yet.", false, "", "b"},
		{"without a second host either", pair(), []GuestFacts{ehr, single("lab", "b"), starts("ris", "a"), starts("lis", "a")}, "2 guests have not started yet.", false, "b:lab", ""},
		{"a trial counts for nothing", pair(), []GuestFacts{ehr, trial}, "Guest ehr is protected.", true, "", "b"},
		{"nor does one that is to stop", pair(), []GuestFacts{ehr, stops}, "Guest ehr is protected.", true, "", "a:ehr"},
		{"no further voter may be lost", append(pair("b"), Member{Name: "c", Host: true, Responding: true}, Member{Name: "d", Host: true, Responding: true}), []GuestFacts{guest("ehr", health.Protected, "c", "d")},
			"Guest ehr is protected, but losing one more voter would lose quorum.", false, "", "c:ehr d"},

		{"b is lost", pair("b"), []GuestFacts{guest("ehr", health.Solo, "a", ""), guest("pacs", health.Solo, "a", "")}, "2 guests would not survive the loss of host a.", false, "a:ehr,pacs", ""},
		{"a replica is being synchronized", pair(), []GuestFacts{ehr, guest("pacs", health.Syncing, "b", "")}, "Guest pacs would not survive the loss of host b.", false, "b:pacs", "a:ehr"},
		{"both hosts have one without a replica", pair(), []GuestFacts{guest("ehr", health.Solo, "a", ""), guest("pacs", health.Solo, "b", "")}, "2 guests would not survive the loss of a host.", false, "a:ehr b:pacs", ""},
		// A primary that loses its replica has to ask whether it may continue. Without a majority it stalls.
		{"the witness is lost", pair("w"), []GuestFacts{guest("ehr", health.Unprotected, "a", "b")}, "Guest ehr would not survive the loss of a host.", false, "a:ehr b:ehr", ""},
		{"one is down", pair("a"), []GuestFacts{guest("ehr", health.Down, "a", ""), pacs}, "Guest ehr is down.", false, "", ""},
		{"two can't be started", pair("a"), []GuestFacts{guest("ehr", health.Lost, "a", ""), guest("pacs", health.Down, "a", "")}, "2 guests are down.", false, "", ""},
		{"cut off", pair("a", "b"), []GuestFacts{guest("ehr", health.Unknown, "a", "b")}, "Whether guest ehr runs is unknown to this member: no quorum.", false, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := Evaluate(Facts{Members: c.members, Guests: c.guests})
			if got.Sentence != c.sentence || got.Safe != c.safe {
				t.Errorf("%q, safe: %v; want %q, %v", got.Sentence, got.Safe, c.sentence, c.safe)
			}
			var lost, mayEnd []string
			for _, l := range got.Losses {
				if len(l.Guests) > 0 {
					lost = append(lost, l.Member+":"+strings.Join(l.Guests, ","))
				}
				if l.Harmless && len(l.Guests) > 0 || l.Sentence == "" {
					t.Errorf("%+v", l)
				}
			}
			for _, h := range got.Hosts {
				if h.MayEnd {
					mayEnd = append(mayEnd, strings.TrimSuffix(h.Name+":"+strings.Join(h.Moves, ","), ":"))
				}
				if h.MayEnd != (len(h.Reasons) == 0) || h.Sentence == "" {
					t.Errorf("%+v", h)
				}
			}
			if c.lost != strings.Join(lost, " ") {
				t.Errorf("lost: %q, want %q", lost, c.lost)
			}
			if c.mayEnd != strings.Join(mayEnd, " ") {
				t.Errorf("may end: %q, want %q", mayEnd, c.mayEnd)
			}
		})
	}
}

// The texts that describe the effect of losing a host.
func TestLosses(t *testing.T) {
	const another = " Until it is back they would not survive another failure."
	five := append(pair(), Member{Name: "w2", Voter: true, Responding: true}, Member{Name: "w3", Voter: true, Responding: true})
	for _, c := range []struct {
		name    string
		members []Member
		guests  []GuestFacts
		member  string
		want    string
	}{
		{"its host", pair(), []GuestFacts{guest("ehr", health.Protected, "a", "b")}, "a", "All guests survive the loss of a." + another},
		{"its replica's host", pair(), []GuestFacts{guest("ehr", health.Protected, "a", "b")}, "b", "All guests survive the loss of b." + another},
		{"the witness", pair(), []GuestFacts{guest("ehr", health.Protected, "a", "b")}, "w", "All guests survive the loss of w." + another},
		{"one of three witnesses", five, []GuestFacts{guest("ehr", health.Protected, "a", "b")}, "w", "All guests survive the loss of w."},
		{"nothing runs", pair(), nil, "a", "No guest needs a."},
		{"a guest has one host", pair(), []GuestFacts{single("lab", "a"), guest("ehr", health.Protected, "b", "a")}, "a",
			"Guest lab would not survive the loss of a."},
		{"it has no replica", pair(), []GuestFacts{guest("ehr", health.Solo, "a", "")}, "a", "Guest ehr would not survive the loss of a."},
		{"a guest waits for a bridge there", pair(), []GuestFacts{guest("ehr", health.Protected, "b", "a"), starts("lab", "a")}, "a",
			"All running guests survive the loss of a. Guest lab can't start without it." + another},
		{"it is lost, and a copy with it", pair("a"), []GuestFacts{guest("ehr", health.Solo, "b", "")}, "a", "a is not responding. Until it is back, guests are unprotected."},
		{"the witness is lost", pair("w"), []GuestFacts{guest("ehr", health.Unprotected, "a", "b")}, "w", "w is not responding. Until it is back, guests are unprotected."},
		{"it is lost, and had one that is alone", pair("a"), []GuestFacts{single("lab", "b")}, "a", "a is not responding. No running guest needs it."},
	} {
		for _, l := range Evaluate(Facts{Members: c.members, Guests: c.guests}).Losses {
			if l.Member == c.member && l.Sentence != c.want {
				t.Errorf("%s: %q, want %q", c.name, l.Sentence, c.want)
			}
		}
	}
}

// A guest with a third host gets its copy there, without waiting for the lost one.
func TestAThirdHost(t *testing.T) {
	four := append(pair(), Member{Name: "c", Host: true, Responding: true})
	ehr, pacs := guest("ehr", health.Protected, "a", "b"), guest("pacs", health.Protected, "a", "b")
	ehr.Guest.Spec.Hosts = []string{"a", "b", "c"}
	old := guest("old", health.Protected, "a", "b")
	const back, copied = "Until it is back they are unprotected.", "Until they have a replica on another host they are unprotected."
	for name, c := range map[string]struct {
		members []Member
		guests  []GuestFacts
		alarm   alarms.Alarm
		off     string // of b, in an orderly way
		lost    string // by a fault
	}{
		"it is there":         {four, []GuestFacts{ehr}, alarms.Alarm{}, copied, "Until they have a replica on another host they would not survive another failure."},
		"another guest's not": {four, []GuestFacts{ehr, pacs}, alarms.Alarm{}, "Until it is back guest pacs is unprotected, and the others until they have a replica on another host.", "guest pacs would not survive another failure, and"},
		"of two":              {four, []GuestFacts{ehr, pacs, old}, alarms.Alarm{}, "Until it is back 2 guests are unprotected, and the others", "2 guests would not survive"},
		"it is away":          {pair(), []GuestFacts{ehr}, alarms.Alarm{}, back, "Until it is back they would"},
		"it is kept out":      {four, []GuestFacts{ehr}, alarms.Alarm{Code: alarms.HostQuarantined, Host: "c"}, back, "Until it is back they would"},
		"it can't run it":     {four, []GuestFacts{ehr}, alarms.Alarm{Code: alarms.HostIncompatible, Host: "c", Guest: "ehr"}, back, "Until it is back they would"},
		"nor another one":     {four, []GuestFacts{ehr}, alarms.Alarm{Code: alarms.HostIncompatible, Host: "c", Guest: "pacs"}, copied, "Until they have"},
	} {
		got := Evaluate(Facts{Members: c.members, Guests: c.guests, Alarms: []alarms.Alarm{c.alarm}})
		if off := got.Hosts[1]; !strings.HasPrefix(off.Sentence, "b may be switched off") || !strings.Contains(off.Sentence, c.off) {
			t.Errorf("%s: %s", name, off.Sentence)
		}
		if lost := got.Losses[1]; !lost.Harmless || !strings.Contains(lost.Sentence, c.lost) {
			t.Errorf("%s: %s", name, lost.Sentence)
		}
	}
}

// A guest that has not started has no host to lose.
func TestAGuestThatHasNotStarted(t *testing.T) {
	if o := Evaluate(Facts{Members: pair(), Guests: []GuestFacts{starts("lab", "a")}}).Guests[0]; o.Sentence != "It has not started yet." {
		t.Error(o.Sentence)
	}
}

// A replica's progress is reported together with the other obstacles to a failover.
func TestGuestThatIsSyncing(t *testing.T) {
	g := guest("ehr", health.Syncing, "a", "")
	g.Health.Against = []health.Reason{{Code: health.NoMajority}, {Code: health.NetworkLost, Host: "b"}}
	g.Progress = &SyncProgress{Done: 25 << 30, Total: 100 << 30, Elapsed: time.Minute}
	o := Evaluate(Facts{Members: pair(), Guests: []GuestFacts{g}}).Guests[0]
	if o.Ready || o.Percent == nil || *o.Percent != 25 || o.SecondsLeft == nil || *o.SecondsLeft != 180 || len(o.Reasons) != 3 || !strings.Contains(o.Reasons[0].Text, "25 % done, 3m0s remaining") {
		t.Errorf("%+v", o)
	}
	for _, f := range []SyncProgress{{Total: 1}, {Done: 5, Total: 10, Elapsed: time.Millisecond}, {Done: 10, Total: 5, Elapsed: time.Hour}, {}} {
		if left, known := f.left(); known || f.percent() > 99 {
			t.Errorf("%+v: %v are left, %v %%", f, left, f.percent())
		}
	}
}

// Problems that would not make a failover fail are distinguished from those that would.
func TestCautions(t *testing.T) {
	all := []alarms.Alarm{
		alarms.New(alarms.Alarm{Code: alarms.ClockDiffers, Host: "b", Text: "the clock of b is wrong", Remedy: "set it"}),
		alarms.New(alarms.Alarm{Code: alarms.ClockDiffers, Host: "c"}), alarms.New(alarms.Alarm{Code: alarms.KeyNotCopied, Host: "a"}), alarms.New(alarms.Alarm{Code: alarms.DiskSlow, Host: "a", Guest: "pacs"}),
	}
	o := Evaluate(Facts{Members: pair(), Guests: []GuestFacts{guest("ehr", health.Protected, "a", "b")}, Alarms: all}).Guests[0]
	if !o.Ready || len(o.Reasons) != 0 || len(o.Cautions) != 1 || o.Cautions[0].Remedy != "set it" {
		t.Errorf("%+v", o)
	}
}

func BenchmarkEvaluate(b *testing.B) {
	f := Facts{Members: pair()}
	for i := range 1000 {
		f.Guests = append(f.Guests, guest(fmt.Sprintf("g%d", i), health.Protected, "a", "b"))
	}
	for b.Loop() {
		Evaluate(f)
	}
}
