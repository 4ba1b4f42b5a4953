package availability

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestWhenDowntimeBegins(t *testing.T) {
	solo := raftstatetest.Guest(raftstatetest.Solo)
	silent := func(minute int) health.Reason {
		return health.Reason{Code: health.NotRunning, Since: ipc.At(at(minute))}
	}
	down := func(r ...health.Reason) health.Health { return health.Health{State: health.Down, Reasons: r} }
	for name, c := range map[string]struct {
		a       raftstate.Assignment
		h       health.Health
		minutes int64
	}{
		"host lost":          {solo, down(silent(9)), 11},
		"both hosts lost":    {solo, down(silent(6), silent(9)), 11},
		"seen running since": {solo, down(silent(1)), 15},
		"process ended":      {solo, down(silent(6), health.Reason{Code: health.NotRunning}), 10},
		"powered off":        {raftstate.Assignment{Guest: "g", Halted: raftstate.HaltPoweroff}, health.Health{State: health.Stopped}, 10},
	} {
		before := Observation{At: at(5), Guest: "g", State: Unprotected, Primary: "a", Visibility: Remote}
		l := Observe(c.a, c.h, "w", true, func(string) bool { return false }, before)
		l.At = at(10)
		got, _ := Join([]Record{{Member: "w", Entries: []Entry{{Observation: &before}, {Observation: &l}}, Until: at(20)}}).In("g", "", at(0), at(20), Objective{})
		if got.DownSeconds != 60*c.minutes {
			t.Errorf("%s: down for %d s", name, got.DownSeconds)
		}
	}
}

func TestRestoresAndCrashesAreInTheHistory(t *testing.T) {
	for want, e := range map[string]Event{
		"restored from /backup":       event(2, "a", "guest-restore", "what", "restore", "from", "/backup"),
		"reverted to snapshot monday": event(2, "a", "guest-restore", "what", "revert", "snapshot", "monday"),
		"crashed":                     event(2, "a", "guest-crash"),
		"started on":                  event(2, "a", "guest-restore", "what", "restore", "error", "no room"),
	} {
		events := []Event{event(1, "a", kindStart), e}
		story, marks := Explain(StoryInput{Guest: "g", Events: events, Location: time.UTC}), Marks(events)
		if !slices.Contains(Kinds, e.Kind) || !strings.Contains(story.Sentences[0], want) || !strings.Contains(marks[len(marks)-1].Text, want) {
			t.Errorf("%s: %q, %v", want, story.Sentences, marks)
		}
	}
}
