package web

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// A guest's page shows how far a drill is and offers its stop, and afterwards its outcome and the same drill again.
func TestADrillIsShown(t *testing.T) {
	failed := invented.M{"host": "b", "state": "failed", "epoch": 7, "reason": "no response", "said": "<b>denied", "request": invented.M{"address": "10.0.0.5/24", "probes": []string{"tcp:1", "command:sql"}}}
	site := invented.Night().WithPast(time.Now()).Set("/guests/tried", invented.M{"name": "tried", "state": "protected", "primary": "a", "replica": "b", "drill": invented.M{"last": failed}})
	for name, last := range map[string]invented.M{
		"comparing": {"state": "comparing", "comparison": invented.M{"seconds": 2.5}},
		"compared":  {"state": "passed", "comparison": invented.M{"outcome": "different", "seconds": 2.5, "answers": 7, "bytes": 90, "reason": "port 5432: the content of a response"}},
	} {
		last["host"], last["request"] = "b", invented.M{"compare_seconds": 10}
		site.Set("/guests/"+name, invented.M{"name": name, "state": "protected", "primary": "a", "replica": "b", "drill": invented.M{"last": last}})
	}
	for page, c := range map[string]struct {
		has []string
		not string
	}{
		"/guests/ehr-db/history":    {[]string{"1 of 2 probes have succeeded", `<progress max="2" value="1"`, `/do/stop-drill"`, "drills daily 03:00 (Europe/Berlin)"}, `/do/drill"`},
		"/guests/comparing/history": {[]string{"responses are compared for 10s", `<progress max="100" value="25"`, `/do/stop-drill"`}, "matched for"},
		"/guests/compared/history":  {[]string{"matched for 2.500 s (responses: 7, bytes: 90,", "port 5432: the content of a response"}, `/do/stop-drill"`},
		"/guests/compared/do/drill": {[]string{`name="compare_seconds" value="10"`}, "Schedule"},
		"/guests/tried/history":     {[]string{"failed with epoch 7 on b: no response", "&lt;b&gt;denied", `/do/drill"`}, `/do/stop-drill"`},
		"/guests/tried/do/drill":    {[]string{`value="10.0.0.5/24"`, `value="tcp:1 command:sql"`}, "Schedule"},
	} {
		_, text := get(t, New(site, nil), page)
		for _, want := range c.has {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %s", page, want)
			}
		}
		if strings.Contains(text, c.not) {
			t.Errorf("%s has %s", page, c.not)
		}
	}
}
