package lockstep

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

const (
	// probeInterval is the mean interval of health probes.
	probeInterval = 200 * time.Millisecond
	// reportValidity is how long the replica's health report remains valid.
	reportValidity = 2 * time.Second
	// idleTimeout is how long after its last output a guest counts as not using the link.
	idleTimeout = 2 * time.Second
)

// pairHealth is the primary's view of the health of both hosts and the links between them. e.mu guards it.
type pairHealth struct {
	host       degradation.Host
	replica    degradation.Report
	reportedAt time.Duration
	reporter   raftstate.ProcessID // outlasts its stream, unlike reportedAt
	tickAt     time.Duration       // unlike Engine.lastTick, only the tick loop advances it

	peer     raftstate.ProcessID       // of the latest stream
	links    map[int]*degradation.Link // by link number
	link     *degradation.Link         // link of the latest stream
	sequence uint64                    // of the latest probe
	released uint64                    // frames released as of outputAt
	outputAt time.Duration

	badLink  bool
	evacuate ipc.Fact // why the guest should be switched over; zero if it should not
}

// connected records a new stream. A link keeps its history for as long as it leads to the same host.
func (h *pairHealth) connected(s *stream, now time.Duration) {
	if h.peer.Host != s.processID.Host {
		h.links = map[int]*degradation.Link{}
	}
	if h.links[s.link] == nil {
		h.links[s.link] = &degradation.Link{}
	}
	h.link, h.reportedAt = h.links[s.link], 0
	h.link.Connected(now, s.processID != h.peer)
	h.peer = s.processID
}

func (h *pairHealth) reported(m *checkpoint.Health, now time.Duration) {
	h.replica, h.reportedAt, h.reporter = degradation.Report(m.Report), now, h.peer
	if m.Sequence == h.sequence && h.link.Waiting() {
		h.link.Echoed(now, h.host)
	}
}

// delaysOutput reports whether the replica or the link is the cause of the guest's slowness.
func (h *pairHealth) delaysOutput() bool { return h.link != nil && h.link.Delayed.Degraded() }

func (h *pairHealth) facts() (all []ipc.Fact) {
	if h.badLink {
		all = append(all, ipc.Fact{Kind: ipc.FactDegraded, Host: h.peer.Host, Cause: ipc.PartLink, Text: h.linkProblem()})
	}
	if h.evacuate.Kind != "" {
		all = append(all, h.evacuate)
	}
	return all
}

func (h *pairHealth) linkProblem() string {
	return "the replication link to " + h.peer.Host + " is unreliable or much slower than usual"
}

// checkHealth is called once per tick.
func (t *peer) checkHealth(now time.Duration) {
	h, s := &t.health, t.live()
	if h.tickAt = now; t.cfg.HostHealth == nil || h.link == nil {
		return
	}
	h.host, h.evacuate = t.cfg.HostHealth(), ipc.Fact{}
	if n := t.e.stats.framesReleased; n != h.released || t.e.out.Held() > 0 {
		h.released, h.outputAt = n, now
	}
	h.link.Sample(now, t.cfg.Heartbeat, t.e.core.Gated() && now-h.outputAt < idleTimeout, h.host, h.replica)
	wasBad := h.badLink
	if h.badLink = h.link.Degraded(now, h.host, h.replica); h.badLink && !wasBad {
		why := h.linkProblem()
		t.e.deferred = append(t.e.deferred, func() { t.cfg.Degraded(why) })
	}
	if s == nil || !t.e.core.Steady() || h.reportedAt == 0 || now-h.reportedAt > reportValidity+t.cfg.Silence {
		return
	}
	var restartDelay time.Duration
	if a := t.e.core.Assignment(); a.Mirrored {
		restartDelay = a.Spec.RestartDelay()
	}
	switch action, why := degradation.Decide(h.host, h.replica, restartDelay); action {
	case degradation.Surrender:
		t.e.deferred = append(t.e.deferred, func() { t.cfg.Degraded(why) })
		t.e.step(primaryfsm.Faulty{Why: why, Cause: raftstate.CauseDisk})
	case degradation.LeaveSlowCPU:
		h.evacuate = ipc.Fact{Kind: ipc.FactEvacuate, Text: why, Cause: string(raftstate.CauseStall)}
	case degradation.LeaveSlowDisk:
		h.evacuate = ipc.Fact{Kind: ipc.FactEvacuate, Text: why, Cause: string(raftstate.CauseDisk)}
	case degradation.Stay:
		if h.link.Slow.Degraded() && s.links == t.dialer.Links() && s.links.Faster(now, h.link.RTT) {
			h.link.ResetDelays()
			s.links.Slow(s.link)
			t.move(s, now, "much slower than usual, and slower than another link")
		}
	}
}

// DiskHangs surrenders the guest to a replica that does not send health reports, and reports whether it did.
// Before level 5: such replicas exist.
func (e *Engine) DiskHangs(why string) bool {
	e.mu.Lock()
	defer e.unlock()
	if h := &e.peer.health; e.peer.dialer.Peer().Health || !h.reporter.IsZero() && h.reporter == h.peer {
		return false // see checkHealth
	}
	e.step(primaryfsm.Faulty{Why: why, Cause: raftstate.CauseDisk})
	return true
}

// probe sends health probes until the stream ends. It also keeps the stream alive while a large epoch delays the sender
// or the tick loop.
func (t *peer) probe(s *stream) {
	tick := fencing.NewTicker(t.cfg.Now, t.cfg.Heartbeat, t.cfg.Self.String())
	defer tick.Stop()
	for p := (prober{}); ; tick.Next() {
		select {
		case <-s.closed:
			return
		case <-tick.C:
		}
		if m := p.next(t, s); m != nil && !t.write(s, m) {
			return
		}
	}
}

// prober is the state of the probe goroutine.
type prober struct {
	supported bool          // the replica supports probes; cached because the daemon may briefly name no peer
	due       time.Duration // time of the next probe
	probed    uint64        // bytes written to the stream before the last probe
	written   uint64        // bytes written as of the last tick
}

// next returns the message that is due, or nil.
func (p *prober) next(t *peer, s *stream) *checkpoint.Health {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	h, now, peer, written := &t.health, t.cfg.Now(), t.dialer.Peer(), s.out.written.Load()
	idle := written == p.written
	p.written = written
	p.supported = p.supported || peer.Health && peer.ProcessID == s.processID
	switch {
	case !p.supported || !s.up || now-h.tickAt > t.cfg.AckTimeout: // a tick loop that is stuck for so long should cause a failover
	case now >= p.due && !h.link.Waiting():
		h.sequence++
		written += s.lanes.written()
		h.link.Sent(now, written-p.probed)
		// The interval varies, so that probes don't fall in step with a periodic fault.
		p.due, p.probed = now+probeInterval/2+probeInterval*time.Duration(h.sequence*7%16)/16, written
		return &checkpoint.Health{Sequence: h.sequence, TestDisk: h.host.SuspectsDisk() && t.e.core.Steady()}
	case idle && now-s.lastSent > t.cfg.Heartbeat*5/4:
		return &checkpoint.Health{}
	}
	return nil
}
