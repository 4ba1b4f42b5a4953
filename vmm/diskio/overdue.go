package diskio

import (
	"fmt"
	"time"
)

// A guest must not run on while one of its requests waits for long. Some drivers give a request up after a time and take its
// memory back without a word to the disk, as Windows' did until January 2026, after 30 s
// (https://github.com/virtio-win/kvm-guest-drivers-windows/pull/1493). What arrives later would land in memory that is somebody
// else's, and a host that takes over would write what it finds there. Without its vCPUs a guest gives up nothing.
const (
	// diskFullTimeout is for a request that waits for room in the disk's file, and ends only once somebody has made some.
	diskFullTimeout = 3 * time.Second
	// ioTimeout is for any other. Storage that is slow for some seconds, as with a large flush, costs a guest no standstill. A
	// takeover starts the time anew: twice as much is less than what drivers wait for.
	ioTimeout = 10 * time.Second
	// overdueEvery is how often the oldest request is looked at.
	overdueEvery = time.Second
	// roomEvery is how often a disk tries whether its file can grow again.
	roomEvery = 500 * time.Millisecond
)

// Times are roomPatience, ioPatience, overdueEvery and roomEvery, unless a test has set others.
type Times struct{ Room, IO, Look, Retry time.Duration }

// overdue knows whether a request has waited for too long. The device lock guards it.
type overdue struct {
	tell     func(waits bool) // nil: nobody is told
	told     bool             // that one waits
	watching bool             // the next look is due
}

// OnOverdue sets who hears, with the device lock held, that a request of the guest has waited for too long, and that none does any more: the
// guest may not run in between. Set before the disk is activated.
func (q *Queue) OnOverdue(tell func(waits bool)) { q.overdue.tell = tell }

// watch has the requests in flight looked at from time to time, as long as there are some.
func (q *Queue) watch() {
	if q.overdue.watching {
		return
	}
	q.overdue.watching = true
	time.AfterFunc(q.Times.Look, func() {
		q.p.Lock()
		defer q.p.Unlock()
		q.overdue.watching = false
		q.judgeOverdue()
		if len(q.open) > 0 {
			q.watch()
		}
	})
}

// judgeOverdue looks at the oldest request in flight. The device lock is held.
func (q *Queue) judgeOverdue() {
	late := false
	if len(q.open) > 0 {
		limit := q.Times.IO
		if n, _ := q.Short(); n > 0 {
			limit = q.Times.Room
		}
		late = time.Since(q.open[0].since) >= limit
	}
	if late && q.device.GiveUp != nil {
		q.Abandon()
		q.device.GiveUp()
		return
	}
	q.tellOverdue(late)
}

func (q *Queue) tellOverdue(waits bool) {
	if q.overdue.told == waits {
		return
	}
	q.overdue.told = waits
	if q.overdue.tell != nil {
		q.overdue.tell(waits)
	}
}

// InFlight is the number of requests that the guest waits for. The device lock is held.
func (q *Queue) InFlight() int { return len(q.open) }

// Backlog describes the requests in flight for diagnostics. The device lock is held.
func (q *Queue) Backlog() string {
	var oldest time.Duration
	if len(q.open) > 0 {
		oldest = time.Since(q.open[0].since)
	}
	return fmt.Sprintf("in_flight=%d oldest_ms=%d read=%d written=%d", len(q.open), oldest.Milliseconds(), q.read.Load(), q.written.Load())
}
