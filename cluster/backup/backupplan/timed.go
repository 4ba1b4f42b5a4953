package backupplan

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// Timed returns the state of a guest under a plan of which only the schedule matters, such as a snapshot plan. p may be
// nil.
func Timed(a *raftstate.Assignment, p *Posted, record docstore.Document) State {
	s := Read(a, docstore.Document{}, record)
	if p == nil {
		return s
	}
	if times, err := schedule.Parse(p.When, p.Zone); err == nil {
		s.Plan, s.times = p, times
	}
	return s
}
