package snapshotplan

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

func TestExpiry(t *testing.T) {
	start := time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		taken           []int // hours, with a retention of three
		now, keep, want int
		stopped         bool
	}{
		"on schedule":       {taken: []int{0, 1, 2, 3, 4}, now: 4, keep: 3, want: 2},
		"retention raised":  {taken: []int{0, 1, 2, 3, 4}, now: 4, keep: 12},
		"retention lowered": {taken: []int{0, 1, 2, 3, 4}, now: 4, keep: 1, want: 2},
		"guest stopped":     {taken: []int{0, 1, 2, 3}, now: 100, keep: 3, stopped: true},
		"started again":     {taken: []int{0, 1, 2, 100}, now: 100, keep: 3, want: 1},
	} {
		var all []hostinfo.Snapshot
		var points []restorepoint.Point
		for _, hour := range c.taken {
			at := start.Add(time.Duration(hour) * time.Hour)
			all = append(all, hostinfo.Snapshot{Name: Name(at), Host: "a", Planned: true, Time: at, Expires: at.Add(3 * time.Hour)})
			points = append(points, restorepoint.Point{Name: Name(at), Hosts: []string{"a"}, Kind: restorepoint.Snapshot, Status: restorepoint.Good, Verified: at})
		}
		s := State{Plan: &Plan{When: "every 1h", Zone: "UTC", KeepSeconds: int64(c.keep) * 3600}}
		if got := s.Expired(all, points, !c.stopped, start.Add(time.Duration(c.now)*time.Hour+time.Minute)); !slices.Equal(got, all[:c.want]) {
			t.Errorf("%s: %d expired, want the oldest %d", name, len(got), c.want)
		}
		if got := s.Expires(all[0]).Sub(start).Hours(); got != float64(max(3, c.keep)) {
			t.Errorf("%s: kept for %v hours", name, got)
		}
	}
}
