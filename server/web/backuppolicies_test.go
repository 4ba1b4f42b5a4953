package web

import (
	"cmp"
	"maps"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// confirmed is a form as it is submitted after its warnings were shown.
func confirmed[T any](o action[T], form url.Values) url.Values {
	seen := url.Values{}
	for _, f := range o.Fields {
		seen.Set(f.Name, form.Get(f.Name))
	}
	form = maps.Clone(form)
	form.Set("warned", seen.Encode())
	return form
}

func TestBackupPolicyPages(t *testing.T) {
	site := invented.Calm().WithPast(time.Now())
	site.Set("/status", invented.M{"without_backup_plan": []string{"ris", "lab"}})
	for path, want := range map[string]string{
		"/": "ris, lab", "/backup-policies": "14 recent, 12 monthly, 10 yearly", "/backup-policies?": `href="/guests/ris/backups"`,
		"/backup-policies/gold/do/edit": `name="keep_yearly" value="10"`, "/backup-policies/new/do/create": `name="policy"`,
		"/backup-policies/gold/do/edit?": `href="/backup-policies">Cancel`,
	} {
		if _, page := get(t, New(site, nil), path); !strings.Contains(page, want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}
	site.Set("/guests/ehr-web/backup-plan", invented.M{"change": invented.M{"warnings": []string{"deletes 9 existing backups"}}})
	if page := post(New(site, nil), "/guests/ehr-web/do/backup-plan", planForm).Body.String(); !strings.Contains(page, "deletes 9") || len(site.Operations()) != 1 {
		t.Errorf("a shorter retention is saved without a warning: %v", site.Operations())
	}
	q := &formValues{Values: maps.Clone(planForm)}
	maps.Copy(q.Values, url.Values{"policy": {"tin"}, "tag": {"db"}, "keep_monthly": {" 6 "}})
	for _, name := range []string{"", "gold"} {
		var p backupPolicy
		p.Name = name
		if r := policyBody(p, q); q.err != nil || r.Name != cmp.Or(name, "tin") || r.Tag != "db" || r.Plan.KeepMonthly != 6 || r.AllowDeletion {
			t.Errorf("%+v, %v", r, q.err)
		}
	}
}
