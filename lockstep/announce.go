package lockstep

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	announceTicks       = 4           // ticks between the first rounds
	announceFastRounds  = 10          // rounds at that interval; afterwards it doubles with each round
	minAnnounceRounds   = 18          // minimum rounds, even if the old primary has stopped: a port may take 30 s to forward
	maxAnnounceInterval = time.Minute // maximum interval
)

// announcementBytes is the size of a minimal Ethernet frame with its header. The request itself is shorter.
const announcementBytes = platform.FrameHeaderBytes + 60

// announcement returns a RARP request from mac, from which every switch on the path learns the NIC's new location. RARP
// needs no IP address, and no host answers it. The frame starts with the header of a plain frame.
func announcement(mac net.HardwareAddr) []byte {
	be := binary.BigEndian
	f := make([]byte, platform.FrameHeaderBytes, announcementBytes)
	f = append(f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	f = append(f, mac...)
	f = be.AppendUint16(f, 0x8035) // RARP
	f = be.AppendUint16(f, 1)      // Ethernet
	f = be.AppendUint16(f, 0x0800) // IPv4
	f = append(f, 6, 4)
	f = be.AppendUint16(f, 3) // request reverse
	f = append(f, mac...)
	f = append(f, 0, 0, 0, 0)
	f = append(f, mac...)
	f = append(f, 0, 0, 0, 0)
	return append(f, make([]byte, announcementBytes-len(f))...)
}

// announceSchedule schedules the announcements of the guest's new location.
type announceSchedule struct {
	on   bool
	sent int           // rounds sent
	next time.Duration // when the next round is due, on the Engine's clock
}

// due reports whether to send a round now. replica is true if a replica is connected, which implies that the old
// primary has stopped.
func (a *announceSchedule) due(now, heartbeat time.Duration, replica bool) bool {
	if replica && a.sent >= minAnnounceRounds {
		a.on = false
	}
	if !a.on || now < a.next {
		return false
	}
	a.sent++
	pause := announceTicks * heartbeat
	if more := a.sent - announceFastRounds; more > 0 {
		pause = min(pause<<min(more, 20), maxAnnounceInterval)
	}
	a.next = now + pause
	return true
}

// Announce repeatedly announces the guest's MAC addresses, because the old primary's host may keep sending from them
// until it stops. That can take days, so the interval grows. Announcements end with StopAnnouncing, or once a replica
// is connected: an old primary becomes a replica only after it has stopped. Call Announce again after a change to
// restart the schedule. Nothing is sent while output is blocked.
func (e *Engine) Announce() {
	e.mu.Lock()
	e.announcing = announceSchedule{on: true}
	e.unlock()
	e.announce()
}

// StopAnnouncing ends Announce.
func (e *Engine) StopAnnouncing() {
	e.mu.Lock()
	e.announcing.on = false
	e.unlock()
}

// noFailoverPossible reports whether it is certain that no replica has taken over. Announcements wait for no epoch, and
// those of an isolated primary would draw the guest's traffic away from its new host. The caller must hold e.mu.
func (e *Engine) noFailoverPossible() bool {
	if s := e.peer.live(); s != nil && e.cfg.Now()-s.lastReceived <= min(announceTicks*e.cfg.Heartbeat, e.cfg.Silence) {
		return true
	}
	return e.core.Entitled().IsZero() || e.peer.awaitingSince != 0
}

// announce sends one round, if it is due. It is called from the tick loop.
func (e *Engine) announce() {
	e.mu.Lock()
	e.checkStall()
	due := !e.core.Blocked() && !e.ending && e.noFailoverPossible() && e.announcing.due(e.cfg.Now(), e.cfg.Heartbeat, e.peer.live() != nil)
	e.unlock()
	if !due || e.cfg.MACs == nil {
		return
	}
	for nic, mac := range e.cfg.MACs() {
		if len(mac) == 6 {
			_ = e.cfg.Machine.Emit(nic, announcement(mac)) // may be lost like any frame; another round follows
		}
	}
}
