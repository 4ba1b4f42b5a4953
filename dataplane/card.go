package dataplane

import (
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// switchFramesTold is how long switch control frames stay in the status after the last one.
const switchFramesTold = 10 * time.Minute

// switchFrames tracks the switch control frames that the guest's NICs have dropped. It is guarded by process.mu.
type switchFrames struct {
	cards []cardFrames
}

type cardFrames struct {
	frames uint64
	last   time.Duration // when the count was last seen to rise
}

// sample updates the counts and returns those that rose within switchFramesReportTime. refused reads a NIC's count.
// onFirst is called once per NIC, at its first dropped frame.
func (s *switchFrames) look(now time.Duration, cards int, refused func(card int) (uint64, string), first func(ipc.SwitchFrames)) (told []ipc.SwitchFrames) {
	s.cards = s.cards[:min(len(s.cards), cards)]
	s.cards = append(s.cards, make([]cardFrames, cards-len(s.cards))...)
	for i := range s.cards {
		c := &s.cards[i]
		n, protocol := refused(i)
		f := ipc.SwitchFrames{Card: i, Frames: n, Protocol: protocol}
		if n != c.frames {
			if c.frames == 0 {
				first(f)
			}
			c.frames, c.last = n, now
		}
		if n != 0 && now-c.last < switchFramesTold {
			told = append(told, f)
		}
	}
	return told
}

// droppedFrames returns the counts of the NICs that recently dropped switch control frames.
func (p *process) droppedFrames() []ipc.SwitchFrames {
	cards := len(p.plugs.devices().Nets)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.switchFrames.look(fencing.Boot(), cards, p.machine.Refused, p.noteSwitchFrames)
}

// followCards applies the NIC settings of the guest's latest assignment.
func (p *process) followCards(a raftstate.Assignment) {
	if a.Guest != p.cfg.Guest {
		return
	}
	has := p.plugs.devices().Nets
	for i, n := range a.Spec.Nets[:min(len(a.Spec.Nets), len(has))] {
		if n.MAC != has[i].MAC {
			return // the guest has stopped, and its pending NIC changes took effect
		}
		p.machine.SetSwitchControl(i, n.SwitchControl)
		p.machine.SetLink(i, !n.Pulled)
	}
}

// noteSwitchFrames logs that the guest sends switch control frames. It is called once per NIC.
func (p *process) noteSwitchFrames(f ipc.SwitchFrames) {
	p.log.Warn("the guest sends switch control frames, which are dropped", zap.Int("card", f.Card), zap.String("protocol", f.Protocol))
	p.events.Note(audit.Fault, map[string]any{"what": "network-card", "card": f.Card, "protocol": f.Protocol,
		"reason": "the guest sends frames that switches act upon; they are dropped"})
}
