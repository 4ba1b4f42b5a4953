package dataplane

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

const (
	// shortageQuietTime is how long there must be free space before another shortage counts as a new event.
	shortageQuietTime = time.Minute
	// shortageReportTime is how long after a shortage this host is reported as possibly short of space for the guest.
	shortageReportTime = 10 * time.Minute
)

// shortage tracks a lack of free space for the guest's disks.
type shortage struct {
	why    string // describes the current shortage; "" if none
	logged bool   // the shortage has been logged
	since  time.Duration
	ended  time.Duration // when the last shortage ended; 0 if there was none
}

// update records the current state. began and ended report the transitions to log; an intermittent shortage counts as
// one.
func (s *shortage) update(now time.Duration, why string) (began, ended bool) {
	switch {
	case why != "" && s.why == "":
		if !s.logged {
			s.logged, s.since, began = true, now, true
		}
	case why == "" && s.why != "":
		s.ended = now
	case why == "" && s.logged && now-s.ended >= shortageQuietTime:
		s.logged, ended = false, true
	}
	s.why = why
	return began, ended
}

// recent reports whether there is a shortage, or was one within shortageReportTime.
func (s *shortage) recent(now time.Duration) bool {
	return s.why != "" || s.ended != 0 && now-s.ended < shortageReportTime
}

// addSpaceStatus adds to the status what is waiting for disk space on this host, and logs when a shortage begins or ends.
func (p *process) addSpaceStatus(s *ipc.Status, now time.Duration) {
	why := ""
	if disk, _, err := p.machine.WaitingForSpace(); err != nil {
		why = fmt.Sprintf("the guest's writes to disk %d are waiting for disk space: %v", disk, err)
	} else if err := p.store.SpaceError(); err != nil {
		why = fmt.Sprintf("the guest's replica is waiting for disk space: %v", err)
	}
	p.mu.Lock()
	began, ended := p.diskSpace.update(now, why)
	s.NoRoom, s.LackedRoom = why, p.diskSpace.recent(now)
	took := p.diskSpace.ended - p.diskSpace.since
	p.mu.Unlock()
	switch {
	case began:
		p.log.Warn("no disk space for the guest's disks", zap.String("reason", why))
		p.events.Note(audit.Fault, map[string]any{"what": "room", "reason": why})
	case ended:
		p.log.Info("the guest's disks have disk space again")
		p.events.Note(audit.Heal, map[string]any{"what": "room", "seconds": took.Seconds()})
	}
}
