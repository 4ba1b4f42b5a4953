package web

import (
	"maps"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

var planForm = url.Values{"when": {"daily 02:00"}, "directory": {" /srv "}, "keep": {"3"}, "full_every": {"2"}, "overdue": {"90"}, "check": {readBack}}

func TestPagesShowBackups(t *testing.T) {
	w := New(invented.Calm().WithPast(time.Now()), nil)
	for path, c := range map[string]struct{ has, not string }{
		"/guests/ehr-db/backups":        {`<progress max="100" value="25" aria-label="backed up">|/do/backup-stop|ehr-db.0012.2026-11-29|30 backups in`, "/do/backup-run"},
		"/guests/ehr-web/backups":       {"/do/backup-run|/do/no-backup-plan|, verified", "/do/backup-stop"},
		"/guests/ris/backups":           {"/do/backup-plan|has no backup plan", "Last successful"},
		"/guests/ehr-db/do/backup-plan": {`value="30"|value="360"|value="Europe/Berlin"`, `value="14"`},
		"/guests/ris/do/backup-plan":    {`value="14"`, `value="30"`},
	} {
		_, page := get(t, w, path)
		for want := range strings.SplitSeq(c.has, "|") {
			if !strings.Contains(page, want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
		if strings.Contains(page, c.not) {
			t.Errorf("%s has %s", path, c.not)
		}
	}
}

func TestThePlanOfAForm(t *testing.T) {
	want := console.BackupPlan{When: "daily 02:00", Directory: "/srv", Keep: 3, FullEvery: 2, OverdueAfterSeconds: 5400, Check: true}
	form := &formValues{Values: planForm}
	if got := planBody(&console.Guest{}, form); form.err != nil || !reflect.DeepEqual(got.BackupPlan, want) {
		t.Errorf("%v, %v", got, form.err)
	}
	for _, keep := range []string{"0", "1.5", "many"} {
		q := &formValues{Values: maps.Clone(planForm)}
		q.Set("keep", keep)
		if got := planBody(&console.Guest{}, q); q.err == nil {
			t.Errorf("%q is taken: %v", keep, got)
		}
	}
}

func TestAnIncrementIsNotVerifiedBeforeItWasTaken(t *testing.T) {
	point := invented.M{"id": "1", "kind": "backup", "status": "good", "time": invented.Began, "verified": invented.Began.Add(-time.Hour), "hosts": []string{"a"}}
	site := invented.Night().WithPast(time.Now()).Set("/guests/ehr-web/restore-points", invented.M{"points": []invented.M{point}})
	if _, page := get(t, New(site, nil), "/guests/ehr-web/restore-points"); !strings.Contains(page, "yes<small>the backups that it builds on: ") {
		t.Error(page)
	}
}
