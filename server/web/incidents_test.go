package web

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestIncidentsOnPages(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).WithIncident(time.Now(), true)
	for path, wanted := range map[string][]string{
		"/":                       {"Host a failed</h1>", "Nothing was lost", "Check the power", "Now: "},
		"/wall":                   {"Host a failed</h1>", "Nothing was lost", "Now: "},
		"/incidents":              {"1 incident is not acknowledged"},
		"/incidents/7c1e40a9b3d2": {"The cluster lost contact with a", "Measurements of"},
		"/reports":                {"Host a failed", "Acknowledged by nobody yet"},
	} {
		_, page := get(t, New(site, nil), path)
		for _, text := range wanted {
			if !strings.Contains(page, text) {
				t.Errorf("%s lacks %q:\n%s", path, text, page)
			}
		}
	}
}
