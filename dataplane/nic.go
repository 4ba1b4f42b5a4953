package dataplane

import (
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// switchFramesReportTime is how long switch control frames stay in the status after the last one.
const switchFramesReportTime = 10 * time.Minute

// switchFrames tracks the switch control frames that the guest's NICs have dropped. It is guarded by process.mu.
type switchFrames struct {
	nics []nicFrames
}

type nicFrames struct {
	frames uint64
	last   time.Duration // when the count was last seen to rise
}

// sample updates the counts and returns those that rose within switchFramesReportTime. refused reads a NIC's count.
// onFirst is called once per NIC, at its first dropped frame.
func (s *switchFrames) sample(now time.Duration, nics int, refused func(nic int) (uint64, string), onFirst func(ipc.SwitchFrames)) (recent []ipc.SwitchFrames) {
	s.nics = s.nics[:min(len(s.nics), nics)]
	s.nics = append(s.nics, make([]nicFrames, nics-len(s.nics))...)
	for i := range s.nics {
		c := &s.nics[i]
		n, protocol := refused(i)
		f := ipc.SwitchFrames{Card: i, Frames: n, Protocol: protocol}
		if n != c.frames {
			if c.frames == 0 {
				onFirst(f)
			}
			c.frames, c.last = n, now
		}
		if n != 0 && now-c.last < switchFramesReportTime {
			recent = append(recent, f)
		}
	}
	return recent
}

// droppedFrames returns the counts of the NICs that recently dropped switch control frames.
func (p *process) droppedFrames() []ipc.SwitchFrames {
	nics := len(p.hotplug.devices().Nets)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.switchFrames.sample(fencing.Boot(), nics, p.machine.Refused, p.noteSwitchFrames)
}

// applyNICSettings applies the NIC settings of the guest's latest assignment.
func (p *process) applyNICSettings(a raftstate.Assignment) {
	if a.Guest != p.cfg.Guest {
		return
	}
	installed := p.hotplug.devices().Nets
	for i, n := range a.Spec.Nets[:min(len(a.Spec.Nets), len(installed))] {
		if n.MAC != installed[i].MAC {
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
