package api

import (
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// readLogInterval is the minimum time between records of the same read access, because pages refresh and collectors
	// poll.
	readLogInterval = time.Hour
	// maxTrackedReads limits the remembered reads. Further ones are logged every time, and the event log counts those.
	maxTrackedReads = 4096
	// Rate limit per caller for logging operations that failed before they were recorded. The excess is only counted.
	failedPerSecond, failedBurst = 1, 100
)

// auditor writes callers' actions to the event log without blocking, and keeps them from flooding it. A nil auditor
// writes nothing.
type auditor struct {
	add    func(audit.Event) // does not block
	now    func() time.Time
	failed *throttle.Digest[audit.Event]

	mu    sync.Mutex
	reads map[readKey]time.Time // when each was recorded last
}

// readKey identifies who reads what from where.
type readKey struct {
	kind                                           audit.Kind
	guest, what, actor, address, session, loggedIn string
}

func newAuditor(add func(audit.Event), now func() time.Time) *auditor {
	return &auditor{add: add, now: now, failed: throttle.NewDigest[audit.Event](throttle.New(failedPerSecond, failedBurst, maxTrackedUsers), nil), reads: map[readKey]time.Time{}}
}

// outcome logs the outcome of a request. If its operation was recorded, it is never rate-limited.
func (b *auditor) outcome(e audit.Event, recorded bool) {
	switch {
	case b == nil:
	case recorded:
		b.add(e)
	default:
		if before, emit := b.failed.Add(e.Actor, e, b.now()); emit {
			b.addWith(e, before)
		}
	}
}

func (b *auditor) addWith(e audit.Event, others int) {
	if others > 0 {
		e.Detail["not_mentioned_before"] = others
	}
	b.add(e)
}

// flush logs the counts of suppressed events that are due, or all of them if end is true.
func (b *auditor) flush(end bool) {
	for _, l := range b.failed.Due(b.now(), end) {
		b.addWith(l.Newest, l.Count-1)
	}
}

// flushLoop flushes periodically until the server is closed.
func (b *auditor) flushLoop(ended <-chan struct{}) {
	t := time.NewTicker(refusalsInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			b.flush(false)
		case <-ended:
			b.flush(true)
			return
		}
	}
}

// record logs an action of the caller that is not an operation.
func (b *auditor) record(r *http.Request, kind audit.Kind, guest string, detail map[string]any) {
	if b != nil {
		originOf(r).AddTo(detail)
		b.add(audit.Event{Time: time.Now(), Kind: kind, Guest: guest, Actor: actorOf(r), Detail: detail})
	}
}

// recordRead is like record for repeated reads. Requests about the same guest count as the same, whatever their other
// filters.
func (b *auditor) recordRead(r *http.Request, kind audit.Kind, guest string, detail map[string]any) {
	if b == nil {
		return
	}
	o := originOf(r)
	u := readKey{kind: kind, guest: guest, actor: actorOf(r), address: o.Address + " " + o.ForwardedFor, session: o.Session, loggedIn: o.LoginUID}
	u.what, _ = detail["what"].(string)
	if of, is := detail["of_guest"].(string); is {
		u.guest = of
	}
	if b.isDue(u) {
		b.record(r, kind, guest, detail)
	}
}

func (b *auditor) isDue(u readKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	if last, known := b.reads[u]; known && now.Sub(last) < readLogInterval {
		return false
	}
	if len(b.reads) >= maxTrackedReads {
		maps.DeleteFunc(b.reads, func(_ readKey, last time.Time) bool { return now.Sub(last) >= readLogInterval })
	}
	if len(b.reads) < maxTrackedReads {
		b.reads[u] = now
	}
	return true
}
