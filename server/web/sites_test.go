package web

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestThePagesOfSites(t *testing.T) {
	w := New(invented.Night().WithPast(time.Now()), nil)
	for path, wants := range map[string][]string{
		"/sites":                   {"1 site copy is outdated or missing", "25 % of the next one received", "s behind", "2 probes succeeded after 41.5 s", "sending the changes of pacs"},
		"/sites/south/do/move":     {"These guests go to 10.78.1.1:7702: ehr-db"},
		"/sites/south/do/send":     {`value="15"`, `value="pacs=0"`},
		"/sites/north/do/accept":   {`value="lan=br0"`, `value="sun 03:30"`},
		"/sites/north/do/takeover": {`lab loses all writes since <time datetime="2026-12-03T02:14:00Z"`, "is down and will stay down"},
	} {
		_, page := get(t, w, path)
		for _, want := range wants {
			if !strings.Contains(page, want) {
				t.Errorf("%s lacks %q:\n%s", path, want, page)
			}
		}
	}
}
