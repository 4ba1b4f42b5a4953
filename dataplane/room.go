package dataplane

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

const (
	// roomQuiet is how long there has to be room before a new shortage is an event of its own.
	roomQuiet = time.Minute
	// roomDoubt is how long this host counts as one that may have no room for the guest after it had none.
	roomDoubt = 10 * time.Minute
)

// shortage follows whether there is room for a guest's disks.
type shortage struct {
	why   string // there is none; "": there is
	told  bool   // the event log knows
	since time.Duration
	ended time.Duration // the last one; 0: there was none
}

// look takes what is so now. began and over are worth an event: a shortage that comes and goes is one.
func (s *shortage) look(now time.Duration, why string) (began, over bool) {
	switch {
	case why != "" && s.why == "":
		if !s.told {
			s.told, s.since, began = true, now, true
		}
	case why == "" && s.why != "":
		s.ended = now
	case why == "" && s.told && now-s.ended >= roomQuiet:
		s.told, over = false, true
	}
	s.why = why
	return began, over
}

// recent says that there was none a short while ago.
func (s *shortage) recent(now time.Duration) bool {
	return s.why != "" || s.ended != 0 && now-s.ended < roomDoubt
}

// tellRoom adds to the status what waits for room on this host.
func (p *process) tellRoom(s *ipc.Status, now time.Duration) {
	why := ""
	if disk, _, err := p.machine.ShortOfRoom(); err != nil {
		why = fmt.Sprintf("the guest's writes to disk %d are waiting for disk space: %v", disk, err)
	} else if err := p.store.Short(); err != nil {
		why = fmt.Sprintf("the guest's replica is waiting for disk space: %v", err)
	}
	p.mu.Lock()
	began, over := p.room.look(now, why)
	s.NoRoom, s.LackedRoom = why, p.room.recent(now)
	took := p.room.ended - p.room.since
	p.mu.Unlock()
	switch {
	case began:
		p.log.Warn("no disk space for the guest's disks", zap.String("reason", why))
		p.events.Note(audit.Fault, map[string]any{"what": "room", "reason": why})
	case over:
		p.log.Info("the guest's disks have disk space again")
		p.events.Note(audit.Heal, map[string]any{"what": "room", "seconds": took.Seconds()})
	}
}
