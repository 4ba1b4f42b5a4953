package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestOmittedSettingsStay(t *testing.T) {
	const plan = `{"directory":"/srv","when":"daily 02:00","zone":"Asia/Tokyo","keep":30,"keep_yearly":2,"lock_seconds":86400,"full_every":3,"check":true,"overdue_after_seconds":99}`
	current := map[string]string{
		"/api/v1/sites": `[{"name":"south","revision":"r","max_age_seconds":10800,"to":{"address":"c:1","rate_bytes":99999,"guests":["ehr"]}},
			{"name":"north","revision":"r","max_age_seconds":60,"from":{"directory":"/d","quota_bytes":5,"keep_seconds":77,"keep_daily":4,"reuse_disks":true}}]`,
		"/api/v1/backup-policies": `[{"name":"p","revision":"r","tag":"db","except_tag":"test","priority":3,"plan":` + plan + `}]`,
		"/api/v1/receivers": `[{"name":"chat","revision":"r","kind":"webhook","format":"template","template":"x","guests":["ehr"],"severities":["act"],"after_seconds":60,"hours":["daily 08:00-18:00"],"ca":"PEM"},
			{"name":"siem","revision":"r","kind":"collector","server":"s:1","format":"atna","since":"2026-01-31T00:00:00Z"}]`,
		"/api/v1/guests/g": `{"name":"g","revisions":{"backup-plan":"r","snapshot-schedule":"r","objective":"r","placement":"r","drill-plan":"r","hardware":"r"},
			"backups":{"plan":` + plan + `},"snapshot_schedule":{"plan":{"when":"every 1h","keep_seconds":7200,"memory":true}},"spec":{"trust":{"tpm":true,"secure_boot":true}},
			"objective":{"unprotected_max_seconds":60,"count_maintenance":true},"pool":{"hosts":["a","b"],"apart":["dc"]},
			"drill":{"plan":{"schedule":"sun 03:30","zone":"Asia/Tokyo","request":{"address":"10.0.0.5/24","probes":["ping"],"timeout_seconds":77}}}}`,
	}
	sent := make(chan string, 1)
	mockDaemon(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, current[r.URL.Path])
			return
		}
		body, _ := io.ReadAll(r.Body)
		sent <- string(body)
		w.WriteHeader(http.StatusConflict)
	})
	// The request must contain each word, or lack it after a "!". Without words there must be no request.
	for line, want := range map[string]string{
		"site send south --rate 4M":                                          `"guests":["ehr"] 10800 4194304 "c:1"`,
		"site send south --rate 0 --guest lab":                               `"guests":["lab"] !rate_bytes`,
		"site send south --all-guests":                                       `!guests 99999`,
		"site send south --guest=":                                           ``,
		"site send south --address d:1 --reset":                              `!guests !rate_bytes 129600`,
		"site accept north --quota 1G":                                       `"keep_token":true "keep_seconds":77 "keep_daily":4 reuse_disks "max_age_seconds":60`,
		"site accept north --reuse-disks=false --keep 1d":                    `!reuse_disks 86400 "quota_bytes":5`,
		"backup plan set g --full-every 5":                                   `"full_every":5 "keep":30 keep_yearly 86400 check Tokyo :99`,
		"backup plan set g --check=false --lock 0":                           `!check !lock_seconds "keep":30`,
		"backup policy set p --lock 2d":                                      `"tag":"db" "test" "priority":3 172800 keep_yearly`,
		"backup policy set p --all --except-tag=":                            `!tag "priority":3`,
		"backup policy set p --tag=":                                         ``,
		"guest snapshot schedule g --keep 3h":                                `1h 10800 memory !zone`,
		"guest objective g 1h":                                               `3600 count_maintenance`,
		"guest objective g 1h --count-maintenance=false":                     `!count_maintenance`,
		"guest placement g pool --apart=":                                    `["a","b"] !apart`,
		"guest set g --tpm=false":                                            `secure_boot !tpm`,
		"guest drill g --schedule daily --address 10.0.0.6/24 --probe tcp:1": `Tokyo :77 tcp:1 !ping`,
		"alert add webhook chat --replace --remind 2h":                       `["ehr"] ["act"] "after_seconds":60 08:00 PEM "template":"x" keep_secrets 7200 !zone`,
		"alert add webhook chat --replace --guest= --severity= --after= --hours= --ca= --format slack": `!guests !severities !after !hours !PEM !template`,
		"alert add collector siem --replace --server t:1":                                              `atna 2026-01-31 t:1`,
	} {
		var printed strings.Builder
		p := &app{}
		root := p.rootCommand()
		root.SetErr(&printed)
		p.execute(t.Context(), root, strings.Fields(line))
		var body string
		if len(sent) > 0 {
			body = <-sent
		}
		if want == "" {
			if body != "" {
				t.Errorf("%s sent %s", line, body)
			}
			continue
		}
		for word := range strings.FieldsSeq(want + ` "revision":"r" "reset":true`) {
			if word, absent := strings.CutPrefix(word, "!"); strings.Contains(body, word) == absent {
				t.Errorf("%s: %s is wrong in %s\n%s", line, word, body, &printed)
			}
		}
	}
}
