package backupplan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var newYear = time.Date(2027, 1, 1, 2, 0, 0, 0, time.UTC)

// nightlyChain has a backup of one GiB for each day from a first one on.
func nightlyChain(packed bool, firstDay, days int, damaged ...int) (c Chain) {
	for n := 1; n <= days; n++ {
		p := restorepoint.Point{ID: fmt.Sprint(firstDay + n), Guest: "g", Directory: "/b/g.1", Number: n, Packed: packed, Bytes: 1 << 30, Time: newYear.AddDate(0, 0, firstDay+n-1)}
		if p.Parent = fmt.Sprint(firstDay + n - 1); slices.Contains(damaged, n) {
			p.Damage = "rot"
		}
		c.Points, c.Backups = append(c.Points, p), n
	}
	return c
}

func TestPackedPointsAreCutSingly(t *testing.T) {
	for name, c := range map[string]struct {
		plan   Plan
		chains []Chain
		want   string
	}{
		"the oldest":            {Plan{Keep: 3}, []Chain{nightlyChain(true, 0, 5)}, "[2 1]"},
		"none yet":              {Plan{Keep: 5}, []Chain{nightlyChain(true, 0, 5)}, "all"},
		"damage does not count": {Plan{Keep: 3}, []Chain{nightlyChain(true, 0, 5, 4)}, "[1]"},
		"old damage expires":    {Plan{Keep: 3}, []Chain{nightlyChain(true, 0, 5, 1)}, "[2 1]"},
		"between weeks":         {Plan{Keep: 1, Calendar: Calendar{KeepWeekly: 2}}, []Chain{nightlyChain(true, 0, 12)}, "[10 9 8 7 6 5 3 2 1]"},
		"an earlier folder":     {Plan{Keep: 3}, []Chain{nightlyChain(true, 0, 3), nightlyChain(true, 3, 2)}, "[2 1] all"},
		"a whole folder":        {Plan{Keep: 2}, []Chain{nightlyChain(true, 0, 3), nightlyChain(true, 3, 2)}, "through 0 all"},
		"a qcow2 chain stays":   {Plan{Keep: 3}, []Chain{nightlyChain(false, 0, 3), nightlyChain(true, 3, 3, 2)}, "all all"},
		"and is replaced":       {Plan{Keep: 3}, []Chain{nightlyChain(false, 0, 3), nightlyChain(true, 3, 3)}, "through 0 all"},
		"chains on request":     {Plan{Keep: 2, FullEvery: 3}, []Chain{nightlyChain(true, 0, 3), nightlyChain(true, 3, 1)}, "all all"},
	} {
		var got []string
		for _, v := range (&Posted{Plan: c.plan}).Retain(c.chains) {
			switch {
			case v.All:
				got = append(got, "all")
			case v.Only != nil:
				got = append(got, fmt.Sprint(v.Only))
			default:
				got = append(got, fmt.Sprint("through ", v.Through))
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestSmallBackupsPassLargeOnes(t *testing.T) {
	long := []Turn{{"pacs", false, newYear}, {"archive", false, newYear}}
	short := []Turn{{"a", true, newYear}, {"b", true, newYear}}
	for name, c := range map[string]struct {
		quick   bool
		running []Turn
		after   time.Duration
		want    string
	}{
		"beside long ones":            {true, long, 0, ""},
		"a third long one":            {false, long, time.Hour, "archive, pacs"},
		"a long one beside short":     {false, short, 0, ""},
		"a third short one":           {true, short, time.Second, "a, b"},
		"short ones that turned long": {true, short, time.Minute, ""},
		"too many of those":           {true, slices.Repeat(short, maxTurns/2), time.Hour, "a, a"},
	} {
		if got := WaitsFor(c.quick, c.running, newYear.Add(c.after)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	large := &raftstate.Assignment{Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 40}}}}
	if s := new(State); s.Quick(large) {
		t.Error("the first backup of a large guest counts as quick")
	} else if s.Planned = (&Backup{Seconds: 2}); !s.Quick(large) {
		t.Error("its short increments do not count as quick")
	}
}

func TestEstimate(t *testing.T) {
	const GiB = 1 << 30
	measured := nightlyChain(true, 0, 3).Points
	for name, c := range map[string]struct {
		plan   Plan
		points []restorepoint.Point
		want   int64 // GiB, for 100 of data
	}{
		"assumed":        {Plan{When: "daily 02:00"}, nil, 100 + 14*2},
		"measured":       {Plan{When: "daily 02:00"}, measured, 100 + 14},
		"a lock":         {Plan{When: "every 1h", LockSeconds: 30 * 24 * 3600}, measured, 100 + 30},
		"chains":         {Plan{When: "daily 02:00", FullEvery: 7}, measured, 300 + 12},
		"locked chains":  {Plan{When: "every 1h", FullEvery: 7, LockSeconds: 30 * 24 * 3600}, measured, 10425},
		"years":          {Plan{When: "daily 02:00", Calendar: Calendar{KeepYearly: 3}}, measured, 114 + 300},
		"covered anyway": {Plan{When: "daily 02:00", Calendar: Calendar{KeepDaily: 7}}, measured, 114},
	} {
		c.plan.Directory = "/b"
		plan, err := c.plan.Complete()
		if cost := plan.Estimate(100*GiB, c.points, newYear); err != nil || (cost.Bytes+GiB/100)/GiB != c.want || cost.Measured != (c.points != nil) {
			t.Errorf("%s: %d GiB, want %d: %+v, %v", name, cost.Bytes/GiB, c.want, cost, err)
		}
	}
	if c := (Cost{Bytes: 10, UsedBytes: 4, FreeBytes: new(int64(6))}); !c.Fits() || c.Plus(Cost{Bytes: 1}).Fits() {
		t.Errorf("%+v", c)
	}
}

func TestLowSpace(t *testing.T) {
	for _, c := range []struct {
		last      Backup
		fullEvery int
		free      int64
		low       bool
	}{
		{Backup{Number: 2, Bytes: 1}, 0, 50, false}, {Backup{Number: 2, Bytes: 1}, 0, 49, true}, {Backup{Number: 2, Bytes: 100}, 0, 299, true},
		{Backup{Number: 1, Bytes: 600}, 0, 400, false}, {Backup{Number: 1, Bytes: 600}, 7, 400, true},
	} {
		s := State{Plan: &Posted{FullEvery: c.fullEvery}, Planned: &c.last}
		if s.SetSpace(c.free, 1000); s.Space.Low != c.low {
			t.Errorf("%+v: %+v", c, s.Space)
		}
	}
}

func TestRestoreOrder(t *testing.T) {
	guests := []StoredGuest{
		{Name: "archive", DiskBytes: 9}, {Name: "old", Stopped: true}, {Name: "print", DiskBytes: 1}, {Name: "lab", UnprotectedMaxSeconds: 3600},
		{Name: "ehr", UnprotectedMaxSeconds: 60, StartAfter: []string{"sql", "gone"}}, {Name: "sql", DiskBytes: 8, StartAfter: []string{"ehr"}},
	}
	for first, want := range map[string]string{"": "sql ehr lab print archive old", "old archive": "old archive sql ehr lab print"} {
		var got []string
		for _, g := range RestoreOrder(guests, strings.Fields(first)) {
			got = append(got, g.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q first: %v", first, got)
		}
	}
}

func TestOnlyTheEarlierDefaultIsUpgraded(t *testing.T) {
	for p, want := range map[Plan]int{{FullEvery: ChainLength}: 0, {FullEvery: ChainLength, ChainChosen: true}: ChainLength, {FullEvery: 3}: 3} {
		if got := p.Upgraded().FullEvery; got != want || (p.Level() == PackedLevel) != p.ChainChosen {
			t.Errorf("%+v: %d, level %d", p, got, p.Level())
		}
	}
}
