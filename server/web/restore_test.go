package web

import (
	"fmt"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// withSnapshot is a stopped guest with a snapshot, which is being cloned.
var withSnapshot = invented.M{
	"name": "kept", "state": "stopped",
	"snapshots": []invented.M{{"name": "before", "host": "b", "bytes": 3 << 30, "note": "<b>12</b>", "time": "2026-12-01T10:00:00Z", "expires": "2026-12-08T10:00:00Z"}},
	"disk_jobs": []invented.M{
		{"kind": "clone", "guest": "twin", "of": "kept", "host": "a", "step": "writes the disks", "bytes": 1, "of_bytes": 4},
		{"kind": "snapshot", "guest": "kept", "host": "b", "done": true, "error": "no room"},
	},
}

func TestPageOfAGuestWithSnapshots(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	site.Set("/guests/kept", withSnapshot)
	_, page := get(t, New(site, nil), "/guests/kept/backups")
	for _, want := range []string{"The clone for twin on a", `value="25"`, "failed: no room", `"Size">3.0 GiB, full copy<`, `"Host">b<`, `"Expires"><time datetime="2026-12-08T10:00:00Z"`, "&lt;b&gt;12"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page has no %q", want)
		}
	}
	q := &formValues{Values: url.Values{"as": {" x "}, "snapshot": {presentDisks}, "then": {startsAlone}}}
	if body := restoreAsBody(&console.Guest{Name: "kept"}, q); q.err != nil || !reflect.DeepEqual(body, console.RestoreRequest{As: "x", Isolated: true, Start: true}) {
		t.Errorf("%+v, %v", body, q.err)
	}
}

func TestRestoreOfAGuestThatIsNotThere(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	site.Set("/disk-jobs", []invented.M{{"kind": "restore", "guest": "lost", "host": "a", "step": "writes the disks"}, {"kind": "restore", "guest": "ehr-web", "host": "a"}})
	w := New(site, nil)
	if _, page := get(t, w, "/guests"); !strings.Contains(page, `action="/restore/lost/cancel"`) || strings.Contains(page, "The restore for ehr-web") {
		t.Errorf("the list of guests:\n%s", page)
	}
	if answer := post(w, "/restore", url.Values{"name": {"lost"}, "directory": {"/b"}, "backup": {"x"}}); answer.Code != 400 || !strings.Contains(answer.Body.String(), "not a positive integer") {
		t.Errorf("%d %s", answer.Code, answer.Body)
	}
	post(w, "/restore", url.Values{"name": {"lost"}, "directory": {"/b"}, "backup": {"3"}, "bridge": {"lan"}, "then": {starts}, "reviewed": {"yes"}})
	post(w, "/restore/lost/cancel", nil)
	// It confirms nothing: a guest of that name keeps its disks.
	const want = "[{POST /guests/lost/restore map[backup:3 bridge:lan directory:/b start:true]} {POST /guests/lost/cancel map[]}]"
	if got := fmt.Sprint(site.Operations()); got != want {
		t.Errorf("the operations are %s", got)
	}
}

// No form restores before it has shown the date, the loss and the warnings. It then restores the point that it has shown.
func TestRestoreIsReviewedFirst(t *testing.T) {
	for _, operation := range []string{"restore", "restore-as", "revert"} {
		site := invented.Night().WithPast(time.Now())
		site.Set("/guests/kept", withSnapshot)
		site.Set("/guests/kept/"+strings.TrimSuffix(operation, "-as"), invented.M{
			"guest": "kept", "host": "a", "point": "3f9a1c07b2e4", "backup": 3, "time": "2026-12-01T10:00:00Z",
			"given_up": []string{"a week is lost"}, "warnings": []string{"<b> may be newer"},
		})
		w, path := New(site, nil), "/guests/kept/do/"+operation
		page := post(w, path, url.Values{"name": {"kept"}, "directory": {"/b"}, "backup": {"3"}, "snapshot": {"before"}, "as": {"x"}}).Body.String()
		for _, want := range []string{"2026-12-01 10:00:00 UTC", "a week is lost", "&lt;b&gt; may be newer"} {
			if !strings.Contains(page, want) {
				t.Errorf("%s: the review lacks %q", operation, want)
			}
		}
		confirmed := url.Values{}
		for _, field := range regexp.MustCompile(`type="hidden" name="(.*?)" value="(.*?)"`).FindAllStringSubmatch(page, -1) {
			confirmed.Set(field[1], field[2])
		}
		post(w, path, confirmed)
		if o := site.Operations(); len(o) != 2 || o[0].Body["dry_run"] != true || o[1].Body["dry_run"] != nil || o[1].Body["point"] != "3f9a1c07b2e4" || o[1].Body["backup"] != nil {
			t.Errorf("%s: requests %v", operation, o)
		}
	}
}

func TestRestorePointsAreOffered(t *testing.T) {
	w := New(invented.Night().WithPast(time.Now()).WithRestorePoints("reports"), nil)
	const link = "/guests/reports/do/restore?point=3f9a1c07b2e4"
	if _, page := get(t, w, "/guests/reports/restore-points"); !strings.Contains(page, link) || strings.Count(page, "?point=") != 1 || !strings.Contains(page, "before-upgrade on b") {
		t.Errorf("the list:\n%s", page)
	}
	if _, page := get(t, w, link); !strings.Contains(page, `value="3f9a1c07b2e4" selected`) || !strings.Contains(page, "UTC, snapshot, unavailable") {
		t.Errorf("the form:\n%s", page)
	}
}
