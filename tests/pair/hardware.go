package pair

import (
	"cmp"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing/degradation"
)

// Parts that can fail, besides those of package link.
const (
	stateDir    = "state directory"
	clusterLink = "cluster link"
	firstLink   = "one of two replication links"
	sharedLink  = "link for both replication and cluster"
)

// How a part fails.
const (
	hangs        = "hangs"
	slower       = "100 times slower"
	intermittent = "intermittent"
	failing      = "errors"
	oneWay       = "one direction only"
	stallsOnce   = "stalls once for 3 s"
)

// The latencies of healthy parts.
const (
	flushTime  = 300 * time.Microsecond
	accessTime = 10 * time.Microsecond
	linkTime   = 100 * time.Microsecond
	// retransmitTime is TCP's least timeout.
	retransmitTime = 200 * time.Millisecond
)

const witnessName = "w"

// hardware gives disks and links the latencies of a server, and lets one part fail. The random schedules have none.
type hardware struct{ fault atomic.Pointer[partFault] }

type partFault struct {
	part, kind   string
	host         string // "": all
	began, until time.Time
}

// active returns the fault that affects a part now, or nil.
func (h *hardware) active(host, part string) *partFault {
	f := h.fault.Load()
	if f == nil || !time.Now().Before(f.until) || f.host != "" && f.host != host {
		return nil
	}
	if f.part == part || f.part == stateDir && part == ipc.PartJournal {
		return f
	}
	return nil
}

// latency is how long an operation takes. An intermittent part works for the last tenth of each cycle.
func (f *partFault) latency(normal, cycle time.Duration) time.Duration {
	switch {
	case f == nil, f.kind == failing:
		return normal
	case f.kind == slower:
		return 100 * normal
	case f.kind == intermittent:
		return normal + max(0, cycle*9/10-time.Since(f.began)%cycle)
	}
	return normal + time.Until(f.until)
}

// use waits for a part.
func (h *hardware) use(host, part string, normal time.Duration) error {
	if h == nil {
		return nil
	}
	f := h.active(host, part)
	if time.Sleep(f.latency(normal, 2*time.Second)); f != nil && f.kind == failing {
		return syscall.EIO
	}
	return nil
}

// storage is store.Watch.Intercept.
func (h *host) storage(journal bool, kind degradation.Access) error {
	part, normal := ipc.PartDisk, accessTime
	if journal {
		part = ipc.PartJournal
	}
	if kind == degradation.Flush {
		normal = flushTime
	}
	return h.w.hardware.use(h.name, part, normal)
}

// transit is how long a write takes to arrive. A link with errors loses a fifth of its packets.
func (h *hardware) transit(c *conn) time.Duration {
	f := h.active(c.owner.host.name, ipc.PartLink)
	if f == nil && c.link == 0 {
		f = h.active(c.owner.host.name, firstLink)
	}
	f = cmp.Or(f, h.active(c.owner.host.name, sharedLink), h.active(c.far.owner.host.name, sharedLink))
	return f.latency(linkTime, 70*time.Millisecond) + f.retransmissions(c.delay)
}

// retransmissions is the time that TCP spends resending a packet.
func (f *partFault) retransmissions(d *dice) (took time.Duration) {
	for timeout := retransmitTime; f != nil && f.kind == failing && d.n(5) == 0; timeout *= 2 {
		took += timeout
	}
	return took
}

// reachLeader waits until a host's message has been committed. The witness leads; once it fails, the hosts elect another leader.
func (h *hardware) reachLeader(host string, d *dice) bool {
	if h == nil {
		return true
	}
	const election = 2 * time.Second
	if f := h.fault.Load(); f != nil && f.host == witnessName {
		time.Sleep(min(f.latency(flushTime, election), election-time.Since(f.began)))
	}
	time.Sleep(h.active(host, sharedLink).retransmissions(d))
	return h.use(host, clusterLink, linkTime) == nil
}

// broken reports that a part of a host is faulty, or just was.
func (h *hardware) broken(host string) bool {
	if h == nil {
		return false
	}
	f := h.fault.Load()
	return f != nil && (f.host == "" || f.host == host) && time.Since(f.until) < time.Second
}
