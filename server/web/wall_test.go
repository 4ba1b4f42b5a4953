package web

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestTheWallHasAlarmsFirstAndCountsTheRest(t *testing.T) {
	site := invented.Night()
	_, page := get(t, New(site, nil), "/wall")
	if alarm := strings.Index(page, "has lost the network lan"); alarm < 0 || alarm > strings.Index(page, `class="tile `) {
		t.Errorf("guests come before alarms:\n%s", page)
	}
	if !strings.Contains(page, ">1 stopped<") || strings.Contains(page, "reports") {
		t.Errorf("the stopped guest is no number:\n%s", page)
	}
	site = invented.Many(100).Set("/alarms", []invented.M{{"id": "1", "code": "a"}, {"id": "2", "code": "b"}, {"id": "3", "code": "c"}, {"id": "4", "code": "d"}, {"id": "5", "code": "e"}})
	if _, page := get(t, New(site, nil), "/wall"); !strings.Contains(page, "2 more alarms") || !strings.Contains(page, "76 more, all protected") {
		t.Errorf("what does not fit is not counted:\n%s", page)
	}
}

func TestTheWallHasUrgentAlarmsFirst(t *testing.T) {
	site := invented.Calm().Set("/alarms", []invented.M{
		{"id": "1", "code": "a", "severity": "careful", "text": "minor"},
		{"id": "2", "code": "b", "severity": "act", "text": "urgent", "because": "1", "acknowledged": invented.M{"by": "ben"}},
	})
	_, page := get(t, New(site, nil), "/wall")
	if urgent := strings.Index(page, "urgent"); urgent < 0 || urgent > strings.Index(page, "minor") || !strings.Contains(page, `class="wall bad"`) {
		t.Error(page)
	}
}
