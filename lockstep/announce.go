package lockstep

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	announceEvery = 4           // pulses between the first rounds
	announceClose = 10          // rounds close together; afterwards the pauses double
	announceLeast = 18          // rounds, even if the loser is known to have stopped: a port may forward only after half a minute
	announceRare  = time.Minute // up to this
)

// announcementBytes is the least that an Ethernet frame has, and more than the request needs.
const announcementBytes = platform.FrameHeaderBytes + 60

// announcement is a reverse ARP request from a network card: whatever it asks, each switch on its way
// learns where the card is now. It needs no IP address, and no host answers it. It begins with the header
// of a plain frame.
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

// announcing is how the network hears of the guest's new place.
type announcing struct {
	on   bool
	sent int           // rounds
	next time.Duration // when the next one is due, on the Engine's clock
}

// due says whether a round is to be sent now. replica: there is one, and so the loser has stopped.
func (a *announcing) due(now, heartbeat time.Duration, replica bool) bool {
	if replica && a.sent >= announceLeast {
		a.on = false
	}
	if !a.on || now < a.next {
		return false
	}
	a.sent++
	pause := announceEvery * heartbeat
	if more := a.sent - announceClose; more > 0 {
		pause = min(pause<<min(more, 20), announceRare)
	}
	a.next = now + pause
	return true
}

// Announce tells the network where the guest's cards are, again and again: the loser's host may go on saying otherwise until it has stopped. The pauses
// get longer, for that may take days. It ends with StopAnnouncing, or when a replica has been reached: a loser becomes one only after it has stopped.
// Where something has changed it is called again, and begins anew. Nothing is said while nothing may leave this host.
func (e *Engine) Announce() {
	e.mu.Lock()
	e.announcing = announcing{on: true}
	e.unlock()
	e.announce()
}

// StopAnnouncing ends Announce.
func (e *Engine) StopAnnouncing() {
	e.mu.Lock()
	e.announcing.on = false
	e.unlock()
}

// unchallenged reports that no replica can have taken over. Announcements wait for no epoch, and those of an isolated primary would draw
// the guest's traffic away from its new host. e.mu is held.
func (e *Engine) unchallenged() bool {
	if s := e.peer.live(); s != nil && e.cfg.Now()-s.lastHeard <= min(announceEvery*e.cfg.Heartbeat, e.cfg.Silence) {
		return true
	}
	return e.core.Entitled().IsZero() || e.peer.contact != 0
}

// announce sends one round, if it is due. It is called from the pulse.
func (e *Engine) announce() {
	e.mu.Lock()
	e.gap()
	due := !e.core.Blocked() && !e.over && e.unchallenged() && e.announcing.due(e.cfg.Now(), e.cfg.Heartbeat, e.peer.live() != nil)
	e.unlock()
	if !due || e.cfg.MACs == nil {
		return
	}
	for nic, mac := range e.cfg.MACs() {
		if len(mac) == 6 {
			_ = e.cfg.Machine.Emit(nic, announcement(mac)) // lost like any frame; another follows
		}
	}
}
