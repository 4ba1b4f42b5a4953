package availability

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestSum(t *testing.T) {
	stretch := func(from, to int, state, code, host, text string) Stretch {
		return Stretch{From: at(from), To: at(to), Observation: Observation{State: state, Code: code, Host: host, Text: text}}
	}
	got := sum("g", "2026-12", []Stretch{
		stretch(0, 100, Protected, "", "", ""), stretch(100, 110, Unprotected, "host-silent", "b", "b is silent"),
		stretch(110, 111, Unprotected, Syncing, "", "filled"), stretch(111, 120, Stopped, "", "", ""), stretch(120, 125, Down, "host-silent", "b", "nobody runs it"),
		{From: at(125), To: at(125).Add(time.Second / 5), Observation: Observation{State: Down, Code: InDoubt}}, // too short for a line
		stretch(125, 127, Unknown, "", "", ""), stretch(127, 130, Unprotected, "host-silent", "b", "b is silent again"),
	})
	want := Coverage{
		Guest: "g", Month: "2026-12", Since: at(0), Until: at(130), ProtectedSeconds: 6000, UnprotectedSeconds: 840, DownSeconds: 300, UnknownSeconds: 120, UptimePercent: new(95.798),
		OneCopyUnplannedSeconds: 840,
		Causes: []Cause{
			{Code: "host-silent", Host: "b", Text: "b is silent again", Seconds: 780}, {Code: "host-silent", Host: "b", Text: "nobody runs it", Down: true, Seconds: 300},
			{Code: Syncing, Text: "filled", Seconds: 60},
		},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant\n%+v", got, want)
	}
}

// A month is one of the reader's calendar: it begins at his midnight, and has an hour more or less where clocks are put forward or back.
func TestMonths(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skip("this machine knows no time zones")
	}
	now := time.Date(2026, 12, 31, 23, 30, 0, 0, time.UTC) // it is January already in Berlin
	for _, c := range []struct {
		text  string
		zone  *time.Location
		from  string
		hours float64
	}{
		{"", time.UTC, "2026-12-01T00:00:00Z", 744},
		{"", berlin, "2027-01-01T00:00:00+01:00", 744},
		{"2026-02", time.UTC, "2026-02-01T00:00:00Z", 672},
		{"2026-03", berlin, "2026-03-01T00:00:00+01:00", 743},
		{"2026-10", berlin, "2026-10-01T00:00:00+02:00", 745},
	} {
		from, to, err := Month(c.text, now.In(c.zone))
		if err != nil || from.Format(time.RFC3339) != c.from || to.Sub(from).Hours() != c.hours {
			t.Errorf("%q: from %v to %v, %v", c.text, from, to, err)
		}
	}
	for _, text := range []string{"2026-13", "2026", "december", "2026-12-01", "-1"} {
		if _, _, err := Month(text, now); err == nil {
			t.Errorf("%q is a month", text)
		}
	}
}

func TestWhatAMemberSees(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	pair := raftstate.Assignment{Guest: "g", Mode: raftstate.Protected, Desired: raftstate.DesiredRunning, Primary: a, Replica: b, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	requested := pair
	requested.Mode = raftstate.Stopped
	unheard := pair
	unheard.Primary.Host = "c"
	alone := pair
	alone.Spec.Hosts, alone.Replica = []string{"a"}, raftstate.ProcessID{}
	reason := []health.Reason{{Code: health.HostSilent, Host: "b", Text: "b is silent"}, {Code: health.NoMajority}}
	for name, c := range map[string]struct {
		guest    raftstate.Assignment
		health   health.Health
		member   string
		majority bool
		before   string
		want     string
	}{
		"protected":                       {pair, health.Health{State: health.Protected}, "a", true, "", "protected 3"},
		"from afar":                       {pair, health.Health{State: health.Protected}, "b", true, "", "protected 2"},
		"alone":                           {pair, health.Health{State: health.Unprotected, Reasons: reason}, "a", false, "", "unprotected 1 host-silent b"},
		"roles are exchanged":             {pair, health.Health{State: health.Switching}, "a", true, "", "protected 3"},
		"unprotected":                     {pair, health.Health{State: health.Unprotected, Reasons: reason}, "a", true, "", "unprotected 3 host-silent b"},
		"no replica":                      {pair, health.Health{State: health.Solo}, "a", true, "", "unprotected 3 no-replica"},
		"one host":                        {alone, health.Health{State: health.Solo}, "a", true, "", "unprotected 3 one-host"},
		"syncing, whatever else there is": {pair, health.Health{State: health.Syncing, Reasons: reason}, "a", true, "", "unprotected 3 filling"},
		"down":                            {pair, health.Health{State: health.Down, Reasons: reason}, "b", true, "", "down 2 host-silent b"},
		"down where it ran":               {pair, health.Health{State: health.Down, Reasons: reason}, "a", true, "", "down 2 host-silent b"},
		"missed, and so is its host":      {unheard, health.Health{State: health.Down, Reasons: reason}, "b", true, "", "down 1 host-silent b"},
		"deciding":                        {pair, health.Health{State: health.Deciding}, "a", true, "", "down 3 deciding"},
		"requested to start":              {requested, health.Health{State: health.Starting}, "a", true, Stopped, "stopped 2 starting"},
		"unreachable":                     {pair, health.Health{State: health.Protected, Unreachable: &reason[0]}, "a", true, "", "down 3 host-silent b"},
		"a start that is refused":         {requested, health.Health{State: health.Starting, Reasons: []health.Reason{{Code: health.NotStarted, Host: "a"}}}, "w", true, Stopped, "stopped 2 not-started a"},
		"started again":                   {pair, health.Health{State: health.Starting}, "a", true, Protected, "down 3 starting"},
		"unknown":                         {pair, health.Health{State: health.Unknown, Reasons: reason}, "a", false, "", "unknown 1"},
	} {
		l := Observe(c.guest, c.health, c.member, c.majority, func(member string) bool { return member == "a" }, Observation{State: c.before})
		if got := strings.TrimSpace(strings.Join([]string{l.State, string(rune('0' + l.Visibility)), l.Code, l.Host}, " ")); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// The text for the host that ran a guest does not fit the host that was to hold its replica.
func TestACauseKeepsItsText(t *testing.T) {
	c := sum("g", "", []Stretch{
		{From: at(0), To: at(2), Observation: Observation{State: Unprotected, Code: "host-silent", Host: "a", Primary: "a", Text: "a, which runs it, is silent"}},
		{From: at(2), To: at(3), Observation: Observation{State: Unprotected, Code: "host-silent", Host: "a", Primary: "b", Text: "a, which is to hold the replica, is silent"}},
	})
	if len(c.Causes) != 2 || c.Causes[0].Seconds != 120 || c.Causes[0].Text != "a, which runs it, is silent" {
		t.Errorf("%+v", c.Causes)
	}
}

func TestPlannedWorkIsNamed(t *testing.T) {
	guest := raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Hosts: []string{"a", "b", "c"}}}
	for _, c := range []struct{ code, host, state, want string }{
		{health.HostSilent, "b", Unprotected, Maintenance}, {health.HostSilent, "c", Unprotected, health.HostSilent}, {NoReplica, "", Unprotected, Maintenance},
		{Syncing, "", Unprotected, Syncing}, {health.HostSilent, "b", Down, health.HostSilent}, {"", "", Protected, ""},
	} {
		l := Observation{State: c.state, Code: c.code, Host: c.host, Primary: "a"}
		if got := l.WithMaintenance(guest, func(host string) bool { return host == "b" }); got.Code != c.want {
			t.Errorf("%+v becomes %+v", c, got)
		}
	}
}

// Planned work is reported, and counts against an objective only on request. The same goes for the time until the
// replica is back.
func TestPlannedWorkAndTheObjective(t *testing.T) {
	work := Observation{State: Unprotected, Code: Maintenance, Host: "b", Text: "b was in maintenance"}
	again := Observation{State: Unprotected, Code: Syncing, Text: "its replica was synchronizing"}
	c := sum("g", "", []Stretch{
		{From: at(0), To: at(60), Observation: work}, {From: at(60), To: at(65), Observation: again.KeepMaintenance(work)}, {From: at(65), To: at(100), Observation: Observation{State: Protected}},
		{From: at(100), To: at(103), Observation: again.KeepMaintenance(Observation{State: Protected})}, {From: at(103), To: at(104), Observation: Observation{State: Down, Code: Maintenance, Host: "b"}},
	})
	if c.UnprotectedSeconds != 68*60 || c.MaintenanceSeconds != 65*60 || c.DownSeconds != 60 {
		t.Errorf("%+v", c)
	}
	if left := c.with(Objective{UnprotectedMaxSeconds: 600}); left.LeftSeconds != 360 || left.Counted() != 240 || left.Missed() || !left.Causes[0].Excused {
		t.Errorf("%+v", left)
	}
	if left := c.with(Objective{UnprotectedMaxSeconds: 600, CountMaintenance: true}); left.LeftSeconds != 600-69*60 || !left.Missed() || left.Causes[0].Excused {
		t.Errorf("it counts: %+v", left)
	}
	if c.Causes[0].Excused || c.Counted() != 69*60 {
		t.Errorf("without an objective nothing is excused: %+v", c)
	}
}

func TestTextsAreShort(t *testing.T) {
	if got := truncate(strings.Repeat("ü", 1000)); len(got) > maxTextBytes || !strings.HasSuffix(got, "ü…") {
		t.Errorf("%q", got)
	}
}

// A guest whose start was just requested is meant to run, although it is not yet known whether the start has failed.
func TestAGuestThatIsBeingStarted(t *testing.T) {
	for seconds, want := range map[int]struct {
		starting bool
		down     int64
	}{30: {true, 0}, 90: {false, 90}} {
		until := at(10).Add(time.Duration(seconds) * time.Second)
		observations := []Entry{{Observation: &Observation{At: at(0), Guest: "g", State: Stopped, Visibility: Remote}}, {Observation: &Observation{At: at(10), Guest: "g", State: Stopped, Code: NotStarted, Text: "it has no bridge", Visibility: Remote}}}
		c, _ := Join([]Record{{Member: "a", Entries: observations, Until: until}, {Member: "w", Entries: observations, Until: until}}).In("g", "2026-12", at(0), at(100), Objective{})
		if c.Starting != want.starting || c.DownSeconds != want.down {
			t.Errorf("after %d s: %+v", seconds, c)
		}
	}
}
