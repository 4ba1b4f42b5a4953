package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func post(w *Web, path string, fields url.Values) *httptest.ResponseRecorder {
	a := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(fields.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w.ServeHTTP(a, r)
	return a
}

func TestOperations(t *testing.T) {
	type m = invented.M
	for _, c := range []struct {
		path   string
		fields url.Values
		want   *invented.Operation // nil: nothing is asked of the API
	}{
		{"/guests/ehr-web/do/switchover", nil, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/switchover", Body: m{"wait_seconds": -1.0}}},
		{"/guests/ehr-web/do/stop", url.Values{"name": {"ehr-web"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/stop", Body: m{"wait_seconds": -1.0}}},
		{"/guests/ehr-web/do/stop", url.Values{"name": {"ehr-db"}}, nil},
		{"/guests/ehr-web/do/kill", nil, nil},
		{"/guests/ehr-web/do/kill", url.Values{"name": {"ehr-web"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/stop", Body: m{"force": true, "wait_seconds": -1.0}}},
		{"/guests/ehr-web/do/balloon", url.Values{"memory": {"512"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/balloon", Body: m{"memory_bytes": float64(512 << 20)}}},
		{"/guests/ehr-web/do/balloon", url.Values{"memory": {"-1"}}, nil},
		{"/guests/ehr-web/do/balloon", url.Values{"memory": {"NaN"}}, nil},
		{"/guests/ehr-web/do/balloon", nil, nil},
		{"/guests/ehr-web/do/hosts", url.Values{"hosts": {"b, c"}, "warned": {"hosts=b%2C+c"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/hosts", Body: m{"hosts": []any{"b", "c"}, "wait_seconds": -1.0}}},
		{"/guests/ehr-web/do/stop-timeout", url.Values{"seconds": {"2,5"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/stop-timeout", Body: m{"stop_ms": 2500.0}}},
		{"/guests/ehr-web/do/stop-timeout", url.Values{"seconds": {" "}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/stop-timeout", Body: m{"stop_ms": 0.0}}},
		{"/guests/ehr-web/do/stop-timeout", nil, nil},
		{"/guests/reports/do/delete", url.Values{"name": {"reports"}}, &invented.Operation{Method: "DELETE", Path: "/guests/reports", Body: m{"confirm": "reports"}}},
		{"/guests/ehr-web/do/objective", url.Values{"minutes": {"30"}, "maintenance": {"counts"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/objective", Body: m{"unprotected_max_seconds": 1800.0, "count_maintenance": true}}},
		{"/guests/ehr-web/do/backup", url.Values{"directory": {"/srv"}, "holds": {"what has changed since the last backup there"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/backup", Body: m{"directory": "/srv", "series": true}}},
		{"/guests/ehr-web/do/backup", url.Values{"directory": {"/srv"}, "holds": {"the whole disks, as raw files"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/backup", Body: m{"directory": "/srv"}}},
		{"/guests/ehr-web/do/drill", url.Values{"address": {"10.0.0.5/24"}, "probes": {"tcp:443  command:sql"}, "timeout_seconds": {"60"}, "room_bytes": {"2"}, "compare_seconds": {"10"}}, &invented.Operation{Method: "POST", Path: "/guests/ehr-web/drill",
			Body: m{"address": "10.0.0.5/24", "probes": []any{"tcp:443", "command:sql"}, "timeout_seconds": 60.0, "room_bytes": 2097152.0, "compare_seconds": 10.0}}},
		{"/guests/nobody/do/switchover", nil, nil},
		{"/guests/ehr-web/do/dance", nil, nil},
		{"/users/ben/do/remove", url.Values{"name": {"be"}}, nil},
		{"/alarms/disk-b/release", nil, &invented.Operation{Method: "DELETE", Path: "/alarms/disk-b/acknowledge", Body: m{}}},
		{"/hosts/a/maintenance", url.Values{"on": {"yes"}, "note": {"new fan"}}, &invented.Operation{Method: "POST", Path: "/members/a/maintenance", Body: m{"on": true, "note": "new fan", "wait_seconds": -1.0}}},
		{"/hosts/a/maintenance", nil, &invented.Operation{Method: "POST", Path: "/members/a/maintenance", Body: m{"on": false, "wait_seconds": -1.0}}},
		{"/users/ben/do/remove", url.Values{"name": {"ben"}}, &invented.Operation{Method: "DELETE", Path: "/users/ben", Body: m{}}},
	} {
		site := invented.Night().WithPast(time.Now())
		a := post(New(site, nil), c.path, c.fields)
		var want []invented.Operation
		if c.want != nil {
			want = append(want, *c.want)
		}
		if got := site.Operations(); len(got) != len(want) || len(got) > 0 && !reflect.DeepEqual(got, want) || (a.Code == http.StatusSeeOther) != (want != nil) {
			t.Errorf("%s %v: status %d, operations %v, wanted %v", c.path, c.fields, a.Code, got, want)
		}
	}
}

// What a form shows comes back as it was, also where it is shown in another unit.
func TestMeasuresStay(t *testing.T) {
	for _, times := range []int{60, 1000} {
		for n := range 5000 {
			got, err := parseNumber(url.Values{"n": {fmt.Sprint(float64(n) / float64(times))}}, "n", float64(times))
			if err != nil || int(got) != n {
				t.Fatalf("%d became %v, %v", n, got, err)
			}
		}
	}
	site := invented.Calm().WithPast(time.Now()).Set("/guests/ris", invented.M{"name": "ris", "state": "stopped", "spec": invented.M{"stop_ms": 2500}})
	if _, page := get(t, New(site, nil), "/guests/ris/do/stop-timeout"); !strings.Contains(page, `name="seconds" value="2.5"`) {
		t.Error(page)
	}
}

// An objective's form has what is set, so that saving it for one thing leaves the other.
func TestAnObjectiveStaysAsItIs(t *testing.T) {
	for _, c := range []struct {
		objective any
		want      []string
	}{
		{invented.M{"unprotected_max_seconds": 90, "count_maintenance": true}, []string{`name="minutes" value="1.5"`, `<option value="counts" selected>include<`}},
		{invented.M{"unprotected_max_seconds": 1800}, []string{`name="minutes" value="30"`, "<option value=\"does not count\" selected>exclude<"}},
		{nil, []string{`name="minutes" value=""`, ">Save</button>", "<option value=\"does not count\" selected>exclude<"}},
	} {
		site := invented.Calm().WithPast(time.Now())
		site.Set("/guests/ris", invented.M{"name": "ris", "state": "protected", "objective": c.objective})
		_, page := get(t, New(site, nil), "/guests/ris/do/objective")
		for _, want := range c.want {
			if !strings.Contains(page, want) {
				t.Errorf("%v: no %q in %s", c.objective, want, page)
			}
		}
	}
}

// A rejection shows the API's message, and does not suggest that anything was done.
func TestRefusedOperation(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	site.Refuse = console.Errorf(console.CodeUnprotected, "the guest is not protected: run `pollux guest protect pacs`")
	a := post(New(site, nil), "/guests/pacs/do/switchover", nil)
	if a.Code != http.StatusConflict || !strings.Contains(a.Body.String(), "the guest is not protected: run <code>pollux guest protect pacs</code>") {
		t.Fatal(a.Code, a.Body)
	}
}

// asleep is a guest that is suspended, and for which other hardware waits.
var asleep = invented.M{"name": "asleep", "state": "suspended", "spec": invented.M{"memory_bytes": 1 << 30, "cpus": 1}, "assignment": invented.M{
	"suspended": invented.M{"term": 3, "hosts": []string{"a", "b"}}, "spec": invented.M{"cpus": 1, "hosts": []string{"a"}}, "waiting": invented.M{"cpus": 4},
}}

func TestWhatWaitsIsShownAndStays(t *testing.T) {
	pages := New(invented.Calm().WithPast(time.Now()).Set("/guests/asleep", asleep), nil)
	for path, want := range map[string]string{"/guests/asleep/hardware": "vCPUs 4 instead of 1", "/guests/asleep/do/hardware": `value="4"`} {
		if _, page := get(t, pages, path); !strings.Contains(page, want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

// crashed is a guest that is paused, so that its memory can be inspected.
var crashed = invented.M{"name": "crashed", "state": "solo", "primary": "a", "processes": []invented.M{{"host": "a", "status": invented.M{"role": "primary", "kept": "panic"}}}}

// A page offers what can be done now. It omits what would be refused, or is untrue of a guest that is not running.
func TestOperationsFitTheGuest(t *testing.T) {
	site := invented.Calm().WithPast(time.Now()).Set("/guests/asleep", asleep).Set("/guests/crashed", crashed).
		Set("/guests/lost", invented.M{"name": "lost", "state": "down", "primary": "a"}).
		Set("/guests/waits", invented.M{"name": "waits", "state": "starting"}).
		Set("/guests/drive", invented.M{"name": "drive", "state": "protected", "primary": "a", "replica": "b", "spec": invented.M{"cdrom": invented.M{"drive": true}}}).
		Set("/guests/drives", drives)
	w := New(site, nil)
	for guest, c := range map[string]struct{ offered, not string }{
		"ris":     {"stop reset backup", "dump cdrom call-off start-from"},
		"asleep":  {"resume discard-memory delete take-back", "start start-from suspend stop cpu"},
		"crashed": {"dump stop reset", "call-off"},
		"lost":    {"call-off start-from", "stop reset kill agent balloon backup fault switchover"},
		"waits":   {"call-off start-from", "stop reset start"},
		"drive":   {"cdrom", "dump cdrom-1"},
		"drives":  {"cdrom cdrom-1", "dump"},
	} {
		page := withTabs(t, w, "/guests/"+guest)
		for _, o := range baseActions {
			is := strings.Contains(page, "/do/"+o.ID+`"`)
			if slices.Contains(strings.Fields(c.offered), o.ID) && !is || slices.Contains(strings.Fields(c.not), o.ID) && is {
				t.Errorf("%s of %s is offered: %t", o.ID, guest, is)
			}
		}
	}
}

// Whether a failover would succeed is answered before the reasons.
func TestAFailoverIsAnswered(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).Set("/guests/waits", invented.M{"name": "waits", "state": "starting", "reasons": []invented.M{{"text": "a has no bridge"}}})
	for guest, want := range map[string]string{"ehr-web": "Yes.", "ris": "No.", "pacs": "No.", "reports": "The guest is not running.", "waits": "The guest is not running."} {
		_, page := get(t, New(site, nil), "/guests/"+guest)
		if _, answer, _ := strings.Cut(page, "Ready for failover?</h2>"); !strings.Contains(answer[:min(len(answer), 120)], "</i>"+want) {
			t.Errorf("%s: not %q in %.200s", guest, want, answer)
		}
	}
}

// A setting of 0 is shown as what it means: 0 minutes without protection would be a promise.
func TestSettingsAreShownAsTheyAre(t *testing.T) {
	_, page := get(t, New(invented.Calm().WithPast(time.Now()), nil), "/guests/ris")
	for _, want := range []string{"not set (no objective)", "not set (the host&#39;s default)", "throttle", "not set", "a, b"} {
		if !strings.Contains(page, "<small>"+want+"</small>") {
			t.Errorf("%q is missing in\n%s", want, page)
		}
	}
}

// drives is a guest with two CD drives.
var drives = invented.M{"name": "drives", "state": "protected", "primary": "a", "replica": "b", "spec": invented.M{"cdrom": invented.M{"drive": true, "bus": "sata"}}}

// Every guest operation of the command line has a button.
func TestEveryOperationIsOffered(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).Set("/guests/asleep", asleep).Set("/guests/crashed", crashed).Set("/guests/waits", invented.M{"name": "waits", "state": "starting",
		"assignment": invented.M{"spec": invented.M{"disks": []invented.M{{}, {}}, "nets": []invented.M{{}, {}}, "hosts": []string{"a"}}}})
	site.Set("/guests/exported", exported).Set("/guests/drives", drives)
	site.Set("/guests/off", invented.M{"name": "off", "state": "stopped", "assignment": invented.M{"halted": "powered-off"}})
	forOperators := strings.Fields("start resume switchover test-move stop reboot call-off leave-off suspend discard-memory reset kill renew agent balloon backup-stop export-stop drill stop-drill")
	for _, who := range []struct {
		role       string
		all, admin bool
	}{{"administrator", true, true}, {"operator", true, false}, {"viewer", false, false}} {
		site.Set("/session", invented.M{"name": "x", "role": who.role})
		pages := ""
		for _, g := range []string{"ehr-web", "ehr-db", "reports", "pacs", "exported", "crashed", "waits", "asleep", "drives", "off"} {
			pages += withTabs(t, New(site, nil), "/guests/"+g)
		}
		for _, o := range append(slices.Concat(baseActions, settingActions()), removePlanAction) {
			if o.ID == "protect" { // for one without a replica
				continue
			}
			if want := who.all && (slices.Contains(forOperators, o.ID) || who.admin); strings.Contains(pages, "/do/"+o.ID+`"`) != want {
				t.Errorf("%s of %s: wanted %v", o.ID, who.role, want)
			}
		}
	}
}
