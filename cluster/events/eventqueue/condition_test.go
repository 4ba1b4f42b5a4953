package eventqueue

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
)

// A fault of the event log is reported while it lasts. Damage is reported for a day, and is recorded in the log.
func TestFaultsOfTheEventLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "later")
	path := filepath.Join(dir, "events.jsonl")
	events := audit.OpenPatient(path, "a", audit.Limits{})
	defer events.Close()
	r := New(zap.NewNop())
	c := NewCondition(path, events, r)
	is := func(when string, want ...string) {
		t.Helper()
		seen := c.Faults(t.Context())
		var codes []string
		for _, o := range seen {
			codes = append(codes, o.Code)
		}
		if !slices.Equal(codes, want) {
			t.Errorf("%s: %v, want %v", when, seen, want)
		}
	}
	is("without its directory", alarms.EventLogStopped)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	is("with it")

	c.reportDamage("line 3\x1b[2J", time.Now())
	is("changed", alarms.EventLogChanged)
	text := c.Faults(t.Context())[0].Text
	if !strings.Contains(text, "pollux events verify "+path) || strings.ContainsRune(text, '\x1b') {
		t.Errorf("people read %q", text)
	}
	if e := <-r.queue; e.Kind != audit.Fault || e.Detail["where"] != "line 3\x1b[2J" {
		t.Errorf("the event is %+v", e)
	}
	c.reportDamage("line 3", time.Now().Add(-2*damageAlarmDuration))
	is("two days later")
}
