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
	// useAgain is how long after a record of somebody's reading the next one follows, however often he reads: pages refresh, and collectors poll.
	useAgain = time.Hour
	// usesMax bounds the readings that are remembered. Further ones are recorded each time, and the event log counts those.
	usesMax = 4096
	// How many orders of one caller go into the event log that have failed before they were recorded. The others are counted.
	failedPerSecond, failedBurst = 1, 100
)

// logbook writes into the event log what callers have done, and keeps them from filling it. Nobody waits for that. A nil one writes nothing.
type logbook struct {
	add    func(audit.Event) // does not block
	now    func() time.Time
	failed *throttle.Digest[audit.Event]

	mu   sync.Mutex
	uses map[use]time.Time // when each was recorded last
}

// use is who reads what from where.
type use struct {
	kind                                           audit.Kind
	guest, what, actor, address, session, loggedIn string
}

func newLogbook(add func(audit.Event), now func() time.Time) *logbook {
	return &logbook{add: add, now: now, failed: throttle.NewDigest[audit.Event](throttle.New(failedPerSecond, failedBurst, usersMax), nil), uses: map[use]time.Time{}}
}

// outcome records what has come of a request. One that has become an order always gets its line.
func (b *logbook) outcome(e audit.Event, ordered bool) {
	switch {
	case b == nil:
	case ordered:
		b.add(e)
	default:
		if before, tell := b.failed.Add(e.Actor, e, b.now()); tell {
			b.addWith(e, before)
		}
	}
}

func (b *logbook) addWith(e audit.Event, others int) {
	if others > 0 {
		e.Detail["not_mentioned_before"] = others
	}
	b.add(e)
}

// settle writes what was only counted, as far as that is due, or all of it at the end.
func (b *logbook) settle(end bool) {
	for _, l := range b.failed.Due(b.now(), end) {
		b.addWith(l.Newest, l.Count-1)
	}
}

// keepSettled does so until the server has ended.
func (b *logbook) keepSettled(ended <-chan struct{}) {
	t := time.NewTicker(refusalsInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			b.settle(false)
		case <-ended:
			b.settle(true)
			return
		}
	}
}

// did records that the sender of a request has done something that is no order.
func (b *logbook) did(r *http.Request, kind audit.Kind, guest string, detail map[string]any) {
	if b != nil {
		originOf(r).Tell(detail)
		b.add(audit.Event{Time: time.Now(), Kind: kind, Guest: guest, Actor: actorOf(r), Detail: detail})
	}
}

// looked is did for what is asked again and again. Requests count as the same if they are about the same guest, whatever else they select.
func (b *logbook) looked(r *http.Request, kind audit.Kind, guest string, detail map[string]any) {
	if b == nil {
		return
	}
	o := originOf(r)
	u := use{kind: kind, guest: guest, actor: actorOf(r), address: o.Address + " " + o.ForwardedFor, session: o.Session, loggedIn: o.LoginUID}
	u.what, _ = detail["what"].(string)
	if of, is := detail["of_guest"].(string); is {
		u.guest = of
	}
	if b.isDue(u) {
		b.did(r, kind, guest, detail)
	}
}

func (b *logbook) isDue(u use) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	if last, known := b.uses[u]; known && now.Sub(last) < useAgain {
		return false
	}
	if len(b.uses) >= usesMax {
		maps.DeleteFunc(b.uses, func(_ use, last time.Time) bool { return now.Sub(last) >= useAgain })
	}
	if len(b.uses) < usesMax {
		b.uses[u] = now
	}
	return true
}
