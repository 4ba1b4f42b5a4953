package api

import (
	"net/http"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// Rate limits for logging refusals: per user or unauthenticated address, and for all unauthenticated addresses
	// together. The excess is only counted.
	recordPerSecond, recordBurst       = 0.1, 20
	anonymousPerSecond, anonymousBurst = 1, 100
	// refusalsInterval is how often the counts of suppressed refusals are flushed.
	refusalsInterval = 10 * time.Second
	refusedPathBytes = 200
)

// refusals logs rejected requests. Unauthenticated clients have their own limits, so they can't crowd out the refusals
// of users.
type refusals struct {
	record                 func(actor string, detail map[string]any)
	users, anonymousDigest *throttle.Digest[rejection]
}

type rejection struct {
	actor  string
	detail map[string]any
}

func newRefusals(record func(string, map[string]any)) refusals {
	return refusals{
		record:          record,
		users:           throttle.NewDigest[rejection](throttle.New(recordPerSecond, recordBurst, maxTrackedUsers), nil),
		anonymousDigest: throttle.NewDigest[rejection](throttle.New(recordPerSecond, recordBurst, maxTrackedAddresses), throttle.New(anonymousPerSecond, anonymousBurst, 1)),
	}
}

func refused(actor string, r *http.Request, from, reason string) rejection {
	path := r.URL.Path
	if len(path) > refusedPathBytes {
		path = strings.ToValidUTF8(path[:refusedPathBytes], "")
	}
	detail := map[string]any{"from": from, "what": r.Method + " " + path, "reason": reason}
	if client := forwarded(r); client != "" {
		detail["forwarded_for"] = client
	}
	return rejection{actor, detail}
}

// user logs the refusal of an authenticated user.
func (n *refusals) user(f rejection, now time.Time) {
	if before, emit := n.users.Add(f.actor, f, now); emit {
		n.write(f, before)
	}
}

// anonymous logs a failed authentication from an address.
func (n *refusals) anonymous(from string, f rejection, now time.Time) {
	if before, emit := n.anonymousDigest.Add(from, f, now); emit {
		n.write(f, before)
	}
}

func (n *refusals) write(f rejection, before int) {
	f.detail["not_mentioned_before"] = before
	n.record(f.actor, f.detail)
}

// flush logs the counts that are due, or all of them if end is true.
func (n *refusals) flush(now time.Time, end bool) {
	for _, l := range append(n.users.Due(now, end), n.anonymousDigest.Due(now, end)...) {
		if l.Mixed {
			l.Newest.detail["from"] = "several addresses"
			delete(l.Newest.detail, "forwarded_for")
		}
		n.write(l.Newest, l.Count-1)
	}
}

// flushRefusals flushes periodically, and completely when the server is closed.
func (g *guard) flushRefusals(ended <-chan struct{}) {
	t := time.NewTicker(refusalsInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			g.refusals.flush(g.now(), false)
		case <-ended:
			g.refusals.flush(g.now(), true)
			return
		}
	}
}
