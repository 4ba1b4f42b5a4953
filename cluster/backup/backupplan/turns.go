package backupplan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A host's backups into one directory run in two lanes, so that short ones pass long ones. A backup that outlasts
// quickTime leaves the short lane.
const (
	quickTime  = time.Minute
	quickBytes = 1 << 30
	laneWidth  = 2
	// maxTurns bounds the memory for backups if many take longer than expected.
	maxTurns = 8
)

// Turn is a backup that a host is making.
type Turn struct {
	Guest string
	Quick bool // it was expected to be
	Began time.Time
}

// Quick reports whether a guest's next backup is expected to be short: its disks are small, or its last one was.
func (s *State) Quick(a *raftstate.Assignment) bool {
	var size uint64
	for _, bytes := range a.Spec.DiskBytes() {
		size += bytes
	}
	return size <= quickBytes || !s.NewSeries && s.Planned != nil && s.Planned.Seconds < quickTime.Seconds()
}

// WaitsFor returns why a backup has to wait for the running ones, or "" if it may begin.
func WaitsFor(quick bool, running []Turn, now time.Time) string {
	var ahead []string
	for _, t := range running {
		if len(running) >= maxTurns || quick == (t.Quick && now.Sub(t.Began) < quickTime) {
			ahead = append(ahead, t.Guest)
		}
	}
	if len(ahead) < laneWidth {
		return ""
	}
	slices.Sort(ahead)
	return fmt.Sprintf("the backups of %s to the same directory are running", strings.Join(ahead, ", "))
}
