package replica

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// moveSilences is how long a stream may be silent, in multiples of the silence limit, while the primary's probes arrive
// on another link. It gives the primary time to move the stream there. After that only the stream counts, so a primary
// that cannot move it causes a failover.
const moveSilences = 4

// echoProbes echoes probes until the connection ends, which shows both ends that the link works. m is the first
// probe.
func (x *session) echoProbes(m checkpoint.Message) error {
	for {
		p, ok := m.(*checkpoint.Probe)
		switch {
		case !ok:
			return fmt.Errorf("%w: a %T among probes", checkpoint.ErrCorrupt, m)
		case p.Replica != x.s.cfg.Self || p.Primary.Host != x.host:
			return fmt.Errorf("%w: probes of %v for %v, from %s", errEnded, p.Primary, p.Replica, x.host)
		}
		x.s.recordProbe(x, p.Primary)
		_ = x.conn.SetDeadline(time.Now().Add(helloTimeout))
		if err := x.writer.Write(p); err != nil {
			return err
		}
		var err error
		if m, err = x.reader.Next(); err != nil {
			return err
		}
	}
}

// recordProbe records a probe. A probe from the primary counts as liveness while its stream may be moving to another link.
func (s *Side) recordProbe(x *session, primary raftstate.ProcessID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock()
	x.probe, x.probedAt = primary, now
	if a, ok := s.core.Assignment(); ok && a.Primary == primary && now-s.LastActivity() <= moveSilences*s.cfg.Silence {
		s.silence.Reset(now)
	}
}

// stillProbing reports whether a primary whose stream has broken is still sending probes on another link. If its
// process has exited, the probe connections close at about the same time as the stream.
func (s *Side) stillProbing(primary raftstate.ProcessID) bool {
	s.mu.Lock()
	var others []*session
	for _, x := range s.sessions {
		if x.probe == primary && s.cfg.Clock()-x.probedAt <= s.cfg.Silence/2 {
			others = append(others, x)
		}
	}
	s.mu.Unlock()
	deadline := time.After(s.cfg.Silence / 4)
	for _, x := range others {
		select {
		case <-x.done:
		case <-s.quit:
			return false
		case <-deadline:
			return true
		}
	}
	return false
}
