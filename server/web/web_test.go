package web

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	evaluation "github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func get(t *testing.T, w *Web, path string) (status int, page string) {
	t.Helper()
	a := httptest.NewRecorder()
	w.ServeHTTP(a, httptest.NewRequest(http.MethodGet, path, nil))
	return a.Code, a.Body.String()
}

func TestFirstLineIsTheAnswer(t *testing.T) {
	for _, c := range []struct {
		site          *invented.Site
		path, heading string
		also          []string
	}{
		{invented.Calm(), "/", "All 12 guests are protected", []string{"Any one of a, b and w can fail.", "</i>None."}},
		{invented.Night(), "/", "2 of 12 guests would not survive the loss of host a", []string{"Do not power off a.", "about 6 min", "ip link set eno2 up", "Acknowledge"}},
		{invented.Night(), "/wall", "2 of 12 guests would not survive the loss of host a", []string{"pacs"}},
		{invented.Night(), "/alarms", "1 alarm needs immediate attention", []string{"Acknowledged by ben", "new disk comes on Friday"}},
		{invented.Night(), "/guests", "2 of 11 guests that should run are not protected", []string{"12 guests"}},
		{invented.Many(1000), "/", "All 1000 guests are protected", []string{"975 more, all protected"}},
		{invented.Calm().Set("/status", invented.M{"host": "a", "guests": []invented.M{{"name": "old", "state": "stopped"}}}), "/guests", "No guests are running", []string{"1 guest"}},
		{invented.Many(1000), "/guests?from=100", "All running guests are protected", []string{"Guests 101 to 200 of 1000"}},
		{invented.Many(1000), "/guests?name=ehr", "All running guests are protected", []string{">2 guests<"}},
	} {
		status, page := get(t, New(c.site, nil), c.path)
		if status != http.StatusOK || !strings.Contains(page, "<title>"+c.heading+" – Pollux</title>") || !strings.Contains(page, ">"+c.heading+"</h1>") {
			t.Errorf("%s: %d, wanted %q in title and heading of\n%s", c.path, status, c.heading, page)
		}
		for _, text := range c.also {
			if !strings.Contains(page, text) {
				t.Errorf("%s has no %q:\n%s", c.path, text, page)
			}
		}
	}
}

// readUpdate reads the next message of an open page.
func readUpdate(t *testing.T, r *bufio.Reader) (n pageUpdate) {
	t.Helper()
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		if data, ok := strings.CutPrefix(line, "data: {"); ok {
			if err := json.Unmarshal([]byte("{"+data), &n); err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
}

func TestAnOpenPageReceivesWhatHasChanged(t *testing.T) {
	site := invented.Calm()
	w := New(site, nil)
	w.refreshInterval = 5 * time.Millisecond
	s := httptest.NewServer(w)
	defer s.Close()
	_, page := get(t, w, "/")
	_, have, _ := strings.Cut(page, `data-digest="`)
	have, _, _ = strings.Cut(have, `"`)
	r, err := http.Get(s.URL + "/live?" + url.Values{"page": {"/"}, "have": {have}}.Encode())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	in := bufio.NewReader(r.Body)
	// Nothing is sent until something happens, so the first message reports that.
	night := invented.Night()
	for _, path := range []string{"/status", "/readiness", "/alarms"} {
		var doc any
		if err := night.Ask(nil, http.MethodGet, path, nil, &doc); err != nil {
			t.Fatal(err)
		}
		site.Set(path, doc)
	}
	lines := []string{}
	for {
		n := readUpdate(t, in)
		if n.All != "" {
			lines = strings.Split(n.All, "\n")
		}
		for _, c := range n.Cuts {
			lines = append(lines[:c.At:c.At], append(c.Lines, lines[c.At+c.Drop:]...)...)
		}
		_, now := get(t, w, "/")
		if strings.Contains(now, strings.Join(lines, "\n")) && strings.Contains(now, "would not survive") {
			break
		}
	}
}

func TestChanges(t *testing.T) {
	for _, c := range [][2]string{
		{"", ""}, {"a", "b"}, {"a b c", "a x c"}, {"a b c d e", "x b c y z"}, {"a b", "a b c"}, {"a b c", "c"}, {"a a a", "a a"}, {"a b c", "q a b c"}, {"a b", "b a b"},
	} {
		was, is := strings.Split(c[0], " "), strings.Split(c[1], " ")
		now := was
		for _, cut := range diffLines(was, is) {
			now = append(now[:cut.At:cut.At], append(cut.Lines, now[cut.At+cut.Drop:]...)...)
		}
		if strings.Join(now, " ") != c[1] {
			t.Errorf("%q to %q: %q", c[0], c[1], now)
		}
	}
}

func TestAnAlarmIsTaken(t *testing.T) {
	site := invented.Night()
	a := httptest.NewRecorder()
	New(site, nil).ServeHTTP(a, httptest.NewRequest(http.MethodPost, "/alarms/card-a1/acknowledge", nil))
	if o := site.Operations(); a.Code != http.StatusSeeOther || len(o) != 1 || o[0].Path != "/alarms/card-a1/acknowledge" {
		t.Fatalf("%d %v", a.Code, o)
	}
}

// What guests, users and files are called stays text, wherever it stands.
func TestNamesStayText(t *testing.T) {
	const evil = `"><script>alert(1)</script>'{{.}}` + "\u202e`x`"
	site := invented.New()
	guest := invented.M{"name": evil, "state": "protected", "primary": evil, "replica": evil, "detail": evil, "reasons": []invented.M{{"code": "x", "text": evil, "remedy": evil}}, "spec": invented.M{"hosts": []string{evil}}}
	now := time.Now()
	site.Set("/status", invented.M{"host": evil, "members": []invented.M{{"name": evil, "role": evil, "state": evil, "address": evil, "version": evil}, {"name": "h" + evil, "role": "host"}}, "guests": []invented.M{guest}}).
		Set("/readiness", invented.M{"sentence": evil, "guests": []invented.M{{"name": evil, "sentence": evil, "reasons": guest["reasons"]}}, "hosts": []invented.M{{"name": evil, "sentence": evil}}}).
		Set("/alarms", []invented.M{{"id": evil, "text": evil, "remedy": evil, "guest": evil, "manual": evil, "acknowledged": invented.M{"by": evil, "note": evil}}}).
		Set("/coverage", []invented.M{{"guest": evil, "causes": []invented.M{{"text": evil}}}}).
		Set("/history", invented.History(invented.M{"logs": []invented.M{{"name": evil, "missing": evil}}},
			invented.M{"seq": 3, "host": evil, "kind": evil, "guest": evil, "actor": evil, "detail": invented.M{evil: evil, "reason": evil, "order_id": evil}})).
		Set("/guests", []invented.M{guest}).
		Set("/load", invented.M{"hosts": []invented.M{{"name": evil, "values": invented.M{"cpu_ratio": 1}}}, "guests": []invented.M{{"name": evil, "cores": 1, "hosts": []string{evil}}}}).
		Set("/guests/"+url.PathEscape(evil)+"/series", invented.M{}).Set("/members/"+url.PathEscape(evil)+"/series", invented.M{}).
		Set("/images", []invented.M{{"name": evil, "kind": "ova"}}).
		Set("/users", []invented.M{{"name": evil, "role": evil}}).Set("/login-policy", invented.M{}).Set("/sessions", []invented.M{{"id": evil, "user": evil, "from": evil, "way": evil, "at": evil}}).
		Set("/receivers", []invented.M{{"name": evil, "kind": "email", "to": []string{evil}, "server": evil, "user": evil, "zone": evil, "hours": []string{evil}, "by": evil, "failures": []invented.M{{"member": evil, "error": evil}}}}).
		Set("/fence", invented.M{"devices": []invented.M{{"host": evil, "agent": evil}}, "kept_out": []invented.M{{"host": evil, "reason": evil}}}).
		Set("/guests/"+url.PathEscape(evil), guest).
		Set("/guests/"+url.PathEscape(evil)+"/console", invented.M{"text": evil}).
		Set("/guests/"+url.PathEscape(evil)+"/timeline", invented.M{"spans": []invented.M{{"from": now.Add(-time.Hour), "to": now, "state": evil, "text": evil}}, "marks": []invented.M{{"at": now, "text": evil}}})
	w := New(site, func() []Member { return []Member{{Name: evil, URL: "https://10.0.0.1:7702"}} })
	name := url.PathEscape(evil)
	for _, path := range []string{"/", "/wall", "/alarms", "/guests", "/guests/" + name, "/guests/" + name + "/do/stop", "/hosts/" + name, "/events?guest=" + name, "/users", "/users/" + name, "/reports",
		"/guests/" + name + "/hardware", "/guests/" + name + "/backups", "/guests/" + name + "/history",
		"/load", "/guests/" + name + "/load", "/hosts/" + name + "/load",
		"/search?q=" + name, "/search?q=script", "/receivers", "/receivers/" + name, "/hosts/" + name + "/do/off", "/create?name=" + name + "&disk=" + name + "&net=" + name, "/import", "/guests/" + name + "/do/hardware"} {
		status, page := get(t, w, path)
		if status != http.StatusOK || strings.Contains(page, "<script>") || strings.Contains(page, `"><`+"script") || !strings.Contains(page, "&lt;script&gt;") {
			t.Errorf("%s: %d\n%s", path, status, page)
		}
	}
}

func TestExports(t *testing.T) {
	event := invented.M{"seq": 7, "time": "2026-12-03T02:14:00Z", "host": "b", "kind": "takeover", "guest": "=ehr", "term": 7, "detail": invented.M{"epoch": 12}}
	w := New(invented.Night().WithPast(time.Now()).Set("/history", invented.History(nil, event)), nil)
	status, table := get(t, w, "/events/events.csv?kind=takeover")
	if lines := strings.Split(table, "\r\n"); status != http.StatusOK || len(lines) != 3 || !strings.HasPrefix(lines[0], "\ufeffseq,time") || !strings.Contains(lines[1], ",'=ehr,") {
		t.Errorf("%d %q", status, table)
	}
	if _, log := get(t, w, "/events/events.jsonl"); !strings.HasPrefix(log, `{"seq":7,`) {
		t.Errorf("%q", log)
	}
	off := New(invented.Calm().Set("/history", `{"error":{"code":"unavailable","message":"the log can't be read"}}`+"\n"), nil)
	if status, page := get(t, off, "/events/events.csv"); status != http.StatusServiceUnavailable || !strings.Contains(page, "the log can&#39;t be read") {
		t.Errorf("a log that breaks off: %d %q", status, page)
	}
	if _, report := get(t, w, "/reports/report.csv?month=2026-12"); strings.Count(report, "\r\n") != 13 || !strings.HasPrefix(report, "\ufeff") {
		t.Errorf("%q", report)
	}
	if status, _ := get(t, w, "/reports/report.csv?month=x"); status != http.StatusBadRequest {
		t.Error(status)
	}
}

func TestAnEmptyConsoleExplainsWhatToDo(t *testing.T) {
	site := invented.Calm().WithPast(time.Now()).Set("/guests/ris/console", invented.M{"host": "a", "text": ""})
	if _, page := get(t, New(site, nil), "/guests/ris/console"); !strings.Contains(page, "roll it back. There is no serial output yet.") {
		t.Error(page)
	}
}

// An open console gets its text from its own stream. The page around it does not request all of it repeatedly, and it
// is not cached.
func TestAConsoleIsReadOnce(t *testing.T) {
	site := &slow{Site: invented.Calm().WithPast(time.Now()), path: fmt.Sprintf("/api/v1/guests/ris/console?bytes=%d", consolePageBytes)}
	w := New(site, nil)
	if _, page := get(t, w, "/guests/ris/console"); site.times() != 1 || !strings.Contains(page, "ris login:") {
		t.Errorf("asked %d times: %s", site.times(), page)
	}
	if _, answer := get(t, w, "/live?once=1&page=/guests/ris/console"); site.times() != 1 || !strings.Contains(answer, "Output appears once") {
		t.Errorf("asked %d times: %s", site.times(), answer)
	}
	for k := range w.cache.all {
		if k.path == strings.TrimPrefix(site.path, "/api/v1") {
			t.Error("all of the console is kept")
		}
	}
}

func TestScreen(t *testing.T) {
	for text, want := range map[string]string{
		"a\r\nb\n": "a\nb\n", "\x1b[1;32mok\x1b[0m\n": "ok\n", " 10%\r 50%\r100%\r\n": "100%\n", "\x1b]0;title\x07$ ls\n": "$ ls\n", "x\u202ey": `x\u202ey`, "a\tb": "a    b",
	} {
		if got := plainConsoleText(text); got != want {
			t.Errorf("%q: %q, wanted %q", text, got, want)
		}
	}
}

// A machine in the overview shows its fullest file system. Today's disks are so large that the product of two sizes
// overflows.
func TestTheFullestDiskIsShown(t *testing.T) {
	site := invented.Calm().Set("/status", invented.M{"host": "a", "members": []invented.M{{"name": "a", "role": "host", "state": "alive", "file_systems": []invented.M{
		{"path": "/var/lib/pollux", "total_bytes": uint64(252) << 30, "free_bytes": uint64(74) << 30}, {"path": "/run/pollux", "total_bytes": uint64(12) << 30, "free_bytes": uint64(12) << 30},
	}}}, "quorum": invented.M{"voters": 3, "reachable": 3, "needed": 2, "healthy": true}})
	if _, page := get(t, New(site, nil), "/"); !strings.Contains(page, "disks 71 % full, 74 GiB free") {
		t.Error(page)
	}
}

// The report of a cluster that is a quarter of an hour old speaks of that time, and of the guests that were meant to run.
func TestTheReportOfAYoungCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(20 * 24 * time.Hour) // into the month
		now := time.Now()
		since := now.Add(-15 * time.Minute)
		month := func(guest string, protected, down int) invented.M {
			m := invented.M{"guest": guest, "month": now.Format("2006-01"), "protected_seconds": protected, "down_seconds": down, "causes": []invented.M{}}
			if protected+down > 0 {
				m["since"], m["until"] = since, now
			}
			return m
		}
		first, starts, stopped := month("first", 900, 0), month("ehr2", 0, 900), month("nodisk", 0, 0)
		for _, c := range []struct {
			guests  []invented.M
			heading string
		}{
			{[]invented.M{first, stopped}, "Uptime 100.000 % in January 2000: no downtime, no incidents</h1>\n<p>Every guest was protected since " + since.Format("15:04 on 2 January 2006")},
			{[]invented.M{first, starts, stopped}, "Uptime 50.000 % in January 2000: 15m of downtime (1 guest), no incidents</h1>"},
			{[]invented.M{stopped}, "No guest was meant to run in January 2000</h1>"},
		} {
			if _, page := get(t, New(invented.Calm().Set("/coverage", c.guests).Set("/incidents", invented.M{}), nil), "/reports"); !strings.Contains(page, ">"+c.heading) || !strings.Contains(page, "Not meant to run: nodisk.") {
				t.Errorf("not %q in\n%s", c.heading, page)
			}
		}
	})
}

// Once a host is lost, no page claims that its loss would do no harm, or that a guest that has ended with it runs
// there.
func TestALostHost(t *testing.T) {
	hosts := []evaluation.Member{{Name: "a", Host: true, Voter: true}, {Name: "b", Host: true, Voter: true, Responding: true}, {Name: "w", Voter: true, Responding: true}}
	alone := raftstate.Assignment{Guest: "alone", Desired: raftstate.DesiredRunning, Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}, Spec: raftstate.Spec{Hosts: []string{"a"}}}
	why := []health.Reason{{Code: health.HostSilent, Host: "a", Text: "a ran it last and does not answer"}}
	alone.CurrentDisk.Host = "a"
	site := invented.Calm().WithPast(time.Now())
	guest := invented.M{"name": "alone", "state": health.Down, "primary": "a", "reasons": why}
	site.Set("/readiness", evaluation.Evaluate(evaluation.Facts{Members: hosts, Guests: []evaluation.GuestFacts{{Guest: alone, Health: health.Health{State: health.Down, Reasons: why}}}})).Set("/guests/alone", guest).
		Set("/status", invented.M{"host": "b", "guests": []invented.M{guest}, "quorum": invented.M{"voters": 3, "reachable": 2, "needed": 2, "healthy": true}, "members": []invented.M{
			{"name": "a", "role": "host", "state": "gone"}, {"name": "b", "role": "host", "state": "alive"}, {"name": "w", "role": "witness", "state": "alive"},
		}})
	w := New(site, nil)
	for path, wantText := range map[string]string{
		"/": "<small>last on a</small>", "/wall": "<small>last on a</small>", "/guests/alone": "last ran on</small>", "/hosts/a": "1 guest last ran here and is down",
	} {
		_, page := get(t, w, path)
		if !strings.Contains(page, wantText) {
			t.Errorf("%s does not contain %q:\n%s", path, wantText, page)
		}
		for _, untrue := range []string{"failure of a would not stop any guest", "runs on</small>", "1 guest runs here", "Why it must stay powered on"} {
			if strings.Contains(page, untrue) {
				t.Errorf("%s contains %q:\n%s", path, untrue, page)
			}
		}
	}
}

func TestCapital(t *testing.T) {
	for text, want := range map[string]string{
		"the disk is full": "The disk is full", "pacs has no copy": "pacs has no copy", "b is silent": "b is silent", "disk is a guest": "disk is a guest", "": "",
	} {
		if got := capital(text, "disk"); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

// Green means that any one machine may fail and every guest continues. The overview and the wall show that as the
// cluster evaluates it.
func TestGreenIsForEveryGuest(t *testing.T) {
	hosts := []evaluation.Member{{Name: "a", Host: true, Voter: true, Responding: true}, {Name: "b", Host: true, Voter: true, Responding: true}, {Name: "w", Voter: true, Responding: true}}
	guest := func(name, state, on string, of ...string) evaluation.GuestFacts {
		a := raftstate.Assignment{Guest: name, Desired: raftstate.DesiredRunning, Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: on, Incarnation: 1}, Spec: raftstate.Spec{Hosts: of}}
		h := health.Health{State: state}
		switch state {
		case health.Protected:
			a.Mode, a.Replica = raftstate.Protected, raftstate.ProcessID{Host: of[1], Incarnation: 1}
		case health.Stopped:
			a.Mode, a.Desired, a.Primary = raftstate.Stopped, raftstate.DesiredStopped, raftstate.ProcessID{}
		case health.Starting:
			a.Mode, a.Primary, a.CurrentDisk.Host = raftstate.Stopped, raftstate.ProcessID{}, on
			h.Reasons = []health.Reason{{Code: health.NotStarted, Host: on, Text: on + `: network card 0: this host has no bridge "vmbr0"`}}
		}
		return evaluation.GuestFacts{Guest: a, Health: h}
	}
	well, stopped := guest("nodisk", health.Protected, "a", "a", "b"), guest("ward-001", health.Stopped, "a", "a", "b")
	for _, c := range []struct {
		guests        []evaluation.GuestFacts
		heading, lead string
		tone          tone
		risk          int
	}{
		{[]evaluation.GuestFacts{well, stopped}, "Guest nodisk is protected", "Any one of a, b and w can fail.", "ok", 0},
		{[]evaluation.GuestFacts{guest("alone", health.Solo, "a", "a"), guest("first", health.Solo, "b", "b"), guest("pharmacy", health.Solo, "b", "b"), well, stopped},
			"3 guests have no second host", "Do not power off a and b. A failure of w would not stop any guest.", "warn", 3},
		{[]evaluation.GuestFacts{guest("ehr2", health.Starting, "a", "a", "b"), well, stopped}, "Guest ehr2 has not started yet", "", "bad", 1},
		{[]evaluation.GuestFacts{guest("ehr", health.Solo, "a", "a", "b"), guest("first", health.Solo, "b", "b"), well}, "Guest ehr would not survive the loss of host a, and guest first has no second host", "Do not power off a and b.", "warn", 2},
	} {
		var guests []invented.M
		for _, g := range c.guests {
			guests = append(guests, invented.M{"name": g.Guest.Guest, "state": g.Health.State, "reasons": g.Health.Reasons, "primary": g.Guest.Primary.Host, "replica": g.Guest.Replica.Host})
		}
		site := invented.Calm()
		site.Set("/readiness", evaluation.Evaluate(evaluation.Facts{Members: hosts, Guests: c.guests})).Set("/coverage", []invented.M{}).
			Set("/status", invented.M{"host": "a", "members": []invented.M{{"name": "a", "role": "host", "state": "alive"}}, "guests": guests, "quorum": invented.M{"voters": 3, "reachable": 3, "needed": 2, "healthy": true}})
		w := New(site, nil)
		_, page := get(t, w, "/")
		_, wall := get(t, w, "/wall")
		if !strings.Contains(page, ">"+c.heading+"</h1>") || !strings.Contains(wall, ">"+c.heading+"</h1>") || !strings.Contains(page, c.lead) {
			t.Errorf("wanted %q, %q in\n%s", c.heading, c.lead, page)
		}
		if strings.Contains(wall, `class="long"`) != (len(c.heading) > 60) {
			t.Errorf("a long heading has smaller letters on the wall, so that alarms fit below: %s", wall)
		}
		if strings.Contains(page, "can fail.") != (c.tone == "ok") || !strings.Contains(wall, `class="wall `+string(c.tone)+`"`) || strings.Count(page, `<tr class="risk">`) != c.risk {
			t.Errorf("%s: wanted %s and %d guests at risk in\n%s\n%s", c.heading, c.tone, c.risk, wall, page)
		}
	}
}
