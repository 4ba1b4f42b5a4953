package member

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// Omitted settings stay, explicit zeros clear them, and of two requests with one revision only one is applied, whichever members get them.
func TestReplacingRequests(t *testing.T) {
	t.Parallel()
	a, b := pairWithAPI(t)
	south, _ := pairWithAPI(t)
	dir, err := os.MkdirTemp("/var/tmp", "pollux-replace")
	succeeds(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	_, err = a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec()})
	succeeds(t, err)
	accepted, err := south.client.SetSite(t.Context(), console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "north", From: &console.SiteFrom{Directory: dir, QuotaBytes: 1 << 30}}})
	succeeds(t, err)
	later := func(d time.Duration) string {
		return time.Now().Add(d).Format(`"` + time.RFC3339 + `"`)
	}
	expand := strings.NewReplacer("DIR", `"`+dir+`"`, "SOUTH", `"`+south.cfg.APIAddress+`"`, "TOKEN", `"`+accepted.Token+`"`, "FROM", later(5*time.Hour), "UNTIL", later(6*time.Hour)).Replace

	for i, c := range []struct {
		route, query, revision string // revision is a path in the query's response
		first, change          string // change has a verb for a number
		kept, clear            string // kept is in the response until clear is sent
	}{
		{"/guests/g/backup-plan", "/guests/g", "revisions backup-plan", `"directory":DIR,"when":"daily 02:00","no_freeze":true`, `"full_every":%d`, `"no_freeze":true`, `"no_freeze":false`},
		{"/sites", "/sites", "revision", `"name":"south","token":TOKEN,"to":{"address":SOUTH,"guests":["g"]}`, `"name":"south","to":{"rate_bytes":%d000000}`, `"guests":["g"]`, `"name":"south","to":{"guests":[]}`},
		{"/sites", "/sites", "revision", `"name":"east","from":{"directory":DIR,"quota_bytes":5,"reuse_disks":true}`, `"name":"east","keep_token":true,"from":{"quota_bytes":%d}`, `"reuse_disks":true`, `"name":"east","from":{"reuse_disks":null}`},
		{"/backup-policies", "/backup-policies", "revision", `"name":"p","tag":"db","plan":{"directory":DIR,"when":"daily 02:00"}`, `"name":"p","plan":{"full_every":%d}`, `"tag":"db"`, `"name":"p","reset":true,"plan":{"directory":DIR,"when":"daily 02:00"}`},
		{"/guests/g/snapshot-schedule", "/guests/g", "revisions snapshot-schedule", `"when":"daily 02:00","keep_seconds":86400,"zone":"Asia/Tokyo"`, `"keep_seconds":%d00000`, `Asia/Tokyo`, `"dry_run":false`},
		{"/guests/g/objective", "/guests/g", "revisions objective", `"unprotected_max_seconds":600,"count_maintenance":true`, `"unprotected_max_seconds":%d0`, `"count_maintenance":true`, `"count_maintenance":false`},
		{"/guests/g/placement", "/guests/g", "revisions placement", `"pool":{"hosts":["b","a"]}`, `"pool":{"apart":["g%d"]}`, `"pool":{"hosts"`, `"pool":{"hosts":[]}`},
		{"/guests/g/labels", "/guests/g", "revisions labels", `"tags":["ward"]`, `"note":"%d"`, `"ward"`, `"tags":[]`},
		{"/guests/g/stop-timeout", "/guests/g", "revisions stop-timeout", `"stop_ms":1000`, `"stop_ms":%d000`, `"stop_ms"`, `"stop_ms":0`},
		{"/guests/g/hardware", "/guests/g", "revisions hardware", `"identity":{"serial":"S-1"}`, `"identity":{"product":"P%d"}`, `"S-1"`, `"identity":{"serial":""}`},
		{"/receivers", "/receivers", "revision", `"name":"r","kind":"webhook","url":"http://127.0.0.1:1/","guests":["g"]`, `"name":"r","replace":true,"after_seconds":%d00`, `"guests":["g"]`, `"name":"r","replace":true,"guests":[]`},
		{"/placement", "/placement", "revision", `"on":true`, `"patience_seconds":%d`, `"on":true`, `"on":false`},
		{"/members/a/maintenance-window", "/status", "members maintenance_revision", `"from":FROM,"until":UNTIL,"note":"fan"`, `"until":"` + time.Now().UTC().AddDate(0, 0, 2).Format(time.DateOnly) + `T00:0%d:00Z"`, `"note":"fan"`, `"note":""`},
	} {
		token := a.addUser(fmt.Sprint("admin", i), auth.Administrator) // each user has a rate limit
		post := func(m *machine, body string) int {
			return m.browser()("POST", c.route, token, json.RawMessage("{"+expand(body)+"}"), nil)
		}
		read := func(m *machine) (text, revision string) {
			var raw json.RawMessage
			var v any
			m.browser()("GET", c.query, token, nil, &raw)
			_ = json.Unmarshal(raw, &v)
			for key := range strings.FieldsSeq(c.revision) {
				if list, is := v.([]any); is && len(list) > 0 {
					v = list[0]
				}
				object, _ := v.(map[string]any)
				v = object[key]
			}
			revision, _ = v.(string)
			return string(raw), revision
		}
		if status := post(a, c.first); status != http.StatusOK {
			t.Errorf("%s %s: %d", c.route, c.first, status)
			continue
		}
		_, seen := read(a)
		b.eventually("b has the revision of "+c.route, func() bool { _, revision := read(b); return revision == seen && seen != "" })
		statuses := make([]int, 2)
		var both sync.WaitGroup
		for i, m := range []*machine{a, b} {
			both.Go(func() { statuses[i] = post(m, fmt.Sprintf(c.change+`,"revision":%q`, 8+i, seen)) })
		}
		both.Wait()
		if slices.Sort(statuses); !slices.Equal(statuses, []int{http.StatusOK, http.StatusConflict}) {
			t.Errorf("%s: two changes with one revision: %v", c.route, statuses)
			continue
		}
		a.eventually("a has the change of "+c.route, func() bool { _, revision := read(a); return revision != seen })
		if status := post(a, fmt.Sprintf(`%s,"revision":%q`, c.clear, seen)); status != http.StatusConflict {
			t.Errorf("%s: an outdated change: %d", c.route, status)
		}
		if text, _ := read(a); !strings.Contains(text, c.kept) {
			t.Errorf("%s has dropped %s: %s", c.route, c.kept, text)
		}
		status := post(a, c.clear)
		if text, _ := read(a); status != http.StatusOK || strings.Contains(text, c.kept) {
			t.Errorf("%s has not cleared %s: %d %s", c.route, c.kept, status, text)
		}
	}
}

func TestMaintenanceKeepsItsNoteAndEnd(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t)
	maintain := func(q console.MaintenanceRequest) console.Member {
		t.Helper()
		q.On = true
		succeeds(t, second(a.client.Maintain(t.Context(), "b", q)))
		s, err := a.client.Status(t.Context())
		succeeds(t, err)
		return s.Members[1]
	}
	until := time.Now().Add(time.Hour).Truncate(time.Second)
	first := maintain(console.MaintenanceRequest{Note: "fan", Until: until})
	if m := maintain(console.MaintenanceRequest{}).Maintenance; m.Note != "fan" || !m.Until.Equal(until) {
		t.Errorf("both were omitted: %+v", m)
	}
	if m := maintain(console.MaintenanceRequest{Reset: true}).Maintenance; m.Note != "" || !m.Until.IsZero() {
		t.Errorf("both were reset: %+v", m)
	}
	if _, err := a.client.Maintain(t.Context(), "b", console.MaintenanceRequest{Revision: first.MaintenanceRevision}); !isCode(err, console.CodeOutdated) {
		t.Errorf("an outdated end of the maintenance: %v", err)
	}
}
