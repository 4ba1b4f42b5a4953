package web

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestTasksOnPages(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).WithTasks(time.Now())
	for _, path := range []string{"/", "/guests", "/guests/ehr-web", "/hosts/a", "/alarms"} {
		if _, page := get(t, New(site, nil), path); !strings.Contains(page, "back up ehr-db to /srv/backup on b (40 %)") || !strings.Contains(page, "and 1 more") {
			t.Errorf("%s does not show what is going on", path)
		}
	}
	site.Set("/session", invented.M{"name": "otto", "role": "operator"})
	_, page := get(t, New(site, nil), "/tasks")
	if !strings.Contains(page, "3 tasks are running") || !strings.Contains(page, "be stopped: the guest is unprotected") || strings.Contains(page, "77b0c4d19e3a5f62/stop") {
		t.Errorf("an operator sees %s", page)
	}
}

func TestSeveralAreConfirmedOnce(t *testing.T) {
	site := invented.Night().WithTasks(time.Now())
	w := New(site, nil)
	_, page := get(t, w, "/several?order=stop&tag=ehr")
	if asked := site.Operations(); len(asked) != 1 || asked[0].Body["dry_run"] != true || strings.Count(page, `type="hidden" name="guest"`) != 2 || strings.Contains(page, `name="tag"`) {
		t.Fatalf("%v: %s", asked, page)
	}
	form := url.Values{"order": {"stop"}, "guest": {"ehr-web", "reports"}, "number": {"1"}}
	if answer := post(w, "/several", form); answer.Code != http.StatusPreconditionRequired || len(site.Operations()) != 1 {
		t.Errorf("with a wrong number: %d, %v", answer.Code, site.Operations())
	}
	form.Set("number", "2")
	page = post(w, "/several", form).Body.String()
	if fmt.Sprint(site.Operations()[1].Body["confirm"]) != "[ehr-web reports]" || !strings.Contains(page, "not done for 1 of 2 guests") || !strings.Contains(page, "the guest is not running") {
		t.Errorf("%v: %s", site.Operations(), page)
	}
}

func TestAWindowIsInTheTypedZone(t *testing.T) {
	site := invented.Night()
	w := New(site, nil)
	form := url.Values{"from": {"2027-03-27 22:00"}, "until": {"02:30"}, "zone": {"Europe/Berlin"}}
	if page := post(w, "/hosts/a/window", form).Body.String(); !strings.Contains(page, `id="until-wrong"`) || len(site.Operations()) != 0 {
		t.Errorf("a time that the clocks leave out: %s", page)
	}
	form.Set("until", "04:00")
	post(w, "/hosts/a/window", form)
	if body := site.Operations()[0].Body; body["from"] != "2027-03-27T22:00:00+01:00" || body["until"] != "2027-03-28T04:00:00+02:00" {
		t.Errorf("%v", body)
	}
}
