package diskio

import (
	"fmt"
	"time"
)

// A guest must not keep running while one of its requests is long overdue. Some drivers time a request out and reuse
// its memory without notifying the disk, as the Windows driver did after 30 s until January 2026
// (https://github.com/virtio-win/kvm-guest-drivers-windows/pull/1493). A late read would then overwrite unrelated
// memory, and after a failover a reissued write would store whatever that memory holds. A guest whose vCPUs are stopped
// can't time anything out.
const (
	// diskFullTimeout applies to a request that is waiting for space in the disk's file, which completes only once
	// space has been freed.
	diskFullTimeout = 3 * time.Second
	// ioTimeout applies to all other requests. It is long enough that storage that is slow for a few seconds, as in a
	// large flush, does not pause the guest. A failover restarts the timer, so twice this value must be less than
	// drivers' timeouts.
	ioTimeout = 10 * time.Second
	// overdueCheckInterval is how often the oldest request is checked.
	overdueCheckInterval = time.Second
	// noSpaceRetryInterval is how often a write that found no space is retried.
	noSpaceRetryInterval = 500 * time.Millisecond
)

// Times defaults to diskFullTimeout, ioTimeout, overdueCheckInterval and noSpaceRetryInterval. Tests may override them.
type Times struct{ DiskFull, IO, Check, Retry time.Duration }

// overdue tracks whether a request has timed out. It is guarded by the device lock.
type overdue struct {
	notify   func(waits bool) // may be nil
	reported bool             // last value passed to notify
	timerSet bool             // the next check is scheduled
}

// OnOverdue sets a callback that is called, with the device lock held, with true when a guest request has timed out,
// and with false when none is overdue any more. The guest must not run in between. Call OnOverdue before the disk is
// activated.
func (q *Queue) OnOverdue(notify func(waits bool)) { q.overdue.notify = notify }

// watch checks the in-flight requests periodically, as long as there are any.
func (q *Queue) watch() {
	if q.overdue.timerSet {
		return
	}
	q.overdue.timerSet = true
	time.AfterFunc(q.Times.Check, func() {
		q.p.Lock()
		defer q.p.Unlock()
		q.overdue.timerSet = false
		q.checkOverdue()
		if len(q.inFlight) > 0 {
			q.watch()
		}
	})
}

// checkOverdue checks the oldest in-flight request. The caller holds the device lock.
func (q *Queue) checkOverdue() {
	late := false
	if len(q.inFlight) > 0 {
		limit := q.Times.IO
		if n, _ := q.WaitingForSpace(); n > 0 {
			limit = q.Times.DiskFull
		}
		late = time.Since(q.inFlight[0].since) >= limit
	}
	if late && q.device.GiveUp != nil {
		q.Abandon()
		q.device.GiveUp()
		return
	}
	q.notifyOverdue(late)
}

func (q *Queue) notifyOverdue(waits bool) {
	if q.overdue.reported == waits {
		return
	}
	q.overdue.reported = waits
	if q.overdue.notify != nil {
		q.overdue.notify(waits)
	}
}

// InFlight returns the number of requests that the guest is waiting for. The caller holds the device lock.
func (q *Queue) InFlight() int { return len(q.inFlight) }

// Backlog describes the requests in flight for diagnostics. The caller holds the device lock.
func (q *Queue) Backlog() string {
	var oldest time.Duration
	if len(q.inFlight) > 0 {
		oldest = time.Since(q.inFlight[0].since)
	}
	return fmt.Sprintf("in_flight=%d oldest_ms=%d read=%d written=%d", len(q.inFlight), oldest.Milliseconds(), q.read.Load(), q.written.Load())
}
