package restorepoint

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

var noon = time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)

// point is a good backup on host a, in a directory of its own.
func point(id string, hour int, change ...func(*Point)) Point {
	p := Point{ID: id, Kind: Backup, Guest: "g", UUID: "u", Hosts: []string{"a"}, Directory: "/b/g." + id, Number: 1, Status: Good}
	p.Time = noon.Add(time.Duration(hour) * time.Hour)
	for _, c := range change {
		c(&p)
	}
	return p
}

func status(s Status) func(*Point) { return func(p *Point) { p.Status = s } }

func TestSort(t *testing.T) {
	at := func(cluster string, index uint64) func(*Point) {
		return func(p *Point) { p.Cluster, p.Index = cluster, index }
	}
	in := func(dir string, number int) func(*Point) {
		return func(p *Point) { p.Directory, p.Number = dir, number }
	}
	for name, want := range map[string][]Point{
		"the clock was set back":          {point("x", 5, at("c", 1)), point("y", 0, at("c", 2)), point("z", 1, at("c", 3))},
		"the same, written by 0.3.0":      {point("x", 5, in("/b", 1)), point("y", 0, in("/b", 2)), point("z", 1, in("/b", 3))},
		"a new cluster counts from 1":     {point("0012", 0, at("burnt", 900)), point("0001", 1, at("new", 3))},
		"each host has its own directory": {point("x", 0, in("/b", 9)), point("y", 1, in("/b", 1), func(p *Point) { p.Hosts = []string{"b"} })},
	} {
		got := slices.Clone(want)
		slices.Reverse(got)
		if Sort(got); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSelect(t *testing.T) {
	late := noon.Add(24 * time.Hour)
	other := func(p *Point) { p.UUID = "v" }
	onB := func(p *Point) { p.Hosts = []string{"b"} }
	for _, c := range []struct {
		request  Request
		newest   Point
		id, text string // the selected point, and part of the warning or error
	}{
		{Request{At: late}, point("new", 2), "new", ""},
		{Request{At: noon.Add(time.Hour)}, point("new", 2), "old", ""},
		{Request{At: noon.Add(2 * time.Hour)}, point("new", 2, func(p *Point) { p.Time = p.Time.Add(time.Millisecond) }), "new", ""},
		{Request{At: noon.Add(-time.Hour)}, point("new", 2), "", "the oldest is backup old of 2026-12-24 12:00:00 UTC"},
		{Request{At: late}, point("new", 2, status(Unavailable)), "", "unreachable. The next older one is backup old"},
		{Request{At: late}, point("new", 2, status(Damaged)), "", "The next older one is backup old"},
		{Request{At: late}, point("new", 2, status(Missing)), "", "The next older one is backup old"},
		{Request{At: late}, point("new", 2, func(p *Point) { p.Kind = Undo }), "old", ""},
		{Request{Directory: "/b"}, point("new", 2, status(Missing)), "old", "not used: backup new"},
		{Request{Directory: "/b", Host: "a"}, point("new", 2, onB), "old", "not used: backup new"},
		{Request{Directory: "/b"}, point("new", 2, other, status(OtherGuest)), "old", "another guest"},
		{Request{Directory: "/b", UnknownOwner: true}, point("new", 2, other), "", "several guests"},
		{Request{Directory: "/b", Number: 1}, point("new", 2), "", "no backup 1 in /b"},
		{Request{ID: "new"}, point("new", 2, status(Damaged)), "new", "is damaged"},
		{Request{ID: "new"}, point("new", 2, status(Unavailable)), "", "unreachable"},
		{Request{ID: "none"}, point("new", 2), "", `no restore point "none"`},
	} {
		p, warnings, err := c.request.Select([]Point{point("old", 0), c.newest})
		text := strings.Join(warnings, "")
		if err != nil {
			p.ID, text = "", err.Error()
		}
		if p.ID != c.id || !strings.Contains(text, c.text) || c.text == "" && text != "" {
			t.Errorf("%+v with a newest point that is %s: %q, %q", c.request, c.newest.Status, p.ID, text)
		}
	}
}

func TestParseTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"2026-12-24 13:00", " 2026-12-24 13:00:00 CET", FormatTime(noon), "2026-12-24T12:00:00Z", "2026-12-24 21:00:00.000+09", "2026-12-24 09:00:00 -03"} {
		if got, err := ParseTime(text, berlin); err != nil || !got.Equal(noon) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "yesterday", "2026-12-24", "2026-10-25 02:30", "2026-12-24 21:00:00 KST", "0001-01-01T00:00:00Z"} {
		if got, err := ParseTime(text, berlin); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}

func TestScansOfTwoHosts(t *testing.T) {
	var listed []Point
	expect := func(want string) {
		t.Helper()
		got := ""
		for _, p := range listed {
			got += fmt.Sprint(p.ID, p.Hosts, p.WithStatus(func(string) bool { return true }).Status, " ")
		}
		if got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	scan := func(host string, found ...Point) {
		listed = Scan{Host: host, Directory: "/b", Found: found, Adopt: func(Point) bool { return true }}.Apply(listed, noon)
	}
	x := point("x", 0)
	scan("a", x)
	scan("b") // its own directory has the same path
	expect("x[a]good ")
	scan("a") // the file server is back, and not ready yet
	expect("x[a]missing ")
	scan("b", x)
	scan("a", x)
	expect("x[b a]good ")
	scan("a", Point{ID: "unknown", Guest: x.Guest, Directory: x.Directory, Number: 1, Damage: "no header"})
	expect("x[b a]damaged ")
	listed = Expire(listed, func(string) bool { return false }, noon)
	expect("x[a]missing ")
	listed = Expire(listed, func(string) bool { return false }, noon.Add(MissingRetention+1))
	expect("")
}

func TestSuperseded(t *testing.T) {
	points := []Point{point("x", 0, func(p *Point) { p.Name = "old" }), point("y", 1, func(p *Point) { p.Kind = Snapshot })}
	if Superseded(points, "a", "old") {
		t.Error("by a snapshot that was not read back")
	}
	if points[1].Verified = noon; !Superseded(points, "a", "old") {
		t.Error("not by a verified one")
	}
	if points[1].Status = Damaged; Superseded(points, "a", "old") {
		t.Error("by a damaged one")
	}
}

func TestLost(t *testing.T) {
	gone := func(p *Point) { p.MissingSince = noon.Add(5 * time.Hour) }
	manual := func(p *Point) { p.Directory = "/b" }
	damaged := func(p *Point) { p.Damage = "rot" }
	for name, c := range map[string]struct {
		points []Point
		want   int
	}{
		"an old chain":              {[]Point{point("x", 0, gone), point("y", 1)}, 1},
		"a renamed folder":          {[]Point{point("x", 0, gone), point("y", 0)}, 0},
		"a replaced damaged chain":  {[]Point{point("x", 0, gone, damaged), point("y", 1)}, 0},
		"overwritten, then renamed": {[]Point{point("x", 0, gone, damaged), point("y", 6)}, 1},
		"an old manual backup":      {[]Point{point("x", 0, gone, manual), point("y", 1, manual)}, 0},
		"the newest manual backup":  {[]Point{point("x", 0, manual), point("y", 1, gone, manual)}, 1},
		"another guest's":           {[]Point{point("x", 0, gone, status(OtherGuest))}, 0},
		"its host is down":          {[]Point{point("x", 0, status(Unavailable))}, 0},
	} {
		if got := Lost(c.points); len(got) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// Read-only storage keeps showing an old result. Only a later one replaces what the catalog knows.
func TestUnrecordedVerification(t *testing.T) {
	for _, damage := range []string{"", "rot"} {
		var listed []Point
		scan := func(recorded time.Time) Point {
			found := point("x", 0, func(p *Point) { p.Verified = recorded })
			listed = Scan{Host: "a", Directory: "/b", Found: []Point{found}, Adopt: func(Point) bool { return true }}.Apply(listed, noon)
			return listed[0]
		}
		old := noon.Add(-2 * VerifyInterval)
		scan(old)
		listed[0].Verified, listed[0].Damage = noon, damage
		for range 2 {
			if p := scan(old); p.Damage != damage || p.NeedsVerification(noon) {
				t.Errorf("the old result has won: %+v", p)
			}
		}
		if p := scan(noon.Add(time.Hour)); p.Damage != "" {
			t.Errorf("after a repair: %+v", p)
		}
	}
}

func TestAnUnreadablePointIsUnavailable(t *testing.T) {
	now, up := time.Now(), func(string) bool { return true }
	good := Point{ID: "1", Guest: "g", Directory: "/b", Number: 1, Hosts: []string{"a"}, Capture: Capture{Time: now}, Verified: now}
	for _, scan := range []Scan{{Unreadable: "host is down"}, {Found: []Point{{Guest: "g", Directory: "/b", Number: 1, Unreadable: "host is down"}}}} {
		scan.Host, scan.Directory, scan.Adopt = "a", "/b", func(Point) bool { return true }
		listed := scan.Apply([]Point{good}, now)
		p := listed[0].WithStatus(up)
		if len(listed) != 1 || p.Status != Unavailable || !p.Intact() || !p.NeedsVerification(now) {
			t.Fatalf("%+v", listed)
		}
		if got, _, err := (Request{}).Select([]Point{p}); err != nil || got.ID != good.ID {
			t.Errorf("a restore does not try it: %+v, %v", got, err)
		}
	}
}
