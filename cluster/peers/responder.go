package peers

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"strconv"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// maxWait limits Query.Wait.
	maxWait = 20 * time.Second
	// urgentSampleInterval is how often a member checks for changes during a short long poll, which means that a guest
	// lacks its replica.
	urgentSampleInterval = 100 * time.Millisecond
)

// Responder handles Call. All concurrent long polls share its samples of the host.
type Responder struct {
	// Snapshots is Deps.Snapshots.
	Snapshots func(guest string) []hostinfo.Snapshot

	own  func() HostInfo
	seed maphash.Seed

	mu   sync.Mutex
	last *snapshot
}

// snapshot is the steady part of a member's report at one time, with hashes that reveal changes.
type snapshot struct {
	info   HostInfo
	at     time.Time
	wall   int64
	host   uint64
	guests map[string]uint64
}

// NewResponder returns a member's Responder. own returns that member's report.
func NewResponder(own func() HostInfo) *Responder {
	return &Responder{own: own, seed: maphash.MakeSeed()}
}

// Answer handles Call.
func (t *Responder) Answer(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q Query
	// A string body is only padding, to test the path MTU (package pathmtu).
	if err := json.Unmarshal(body, &q); err != nil && !bytes.HasPrefix(body, []byte(`"`)) {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	switch {
	case q.SnapshotsOf != "":
		return HostInfo{Snapshots: t.Snapshots(q.SnapshotsOf)}, nil
	case q.Wait > 0:
		return t.longPoll(ctx, q)
	case q.Part:
		return t.own().forGuests(q.Guests), nil
	case q.Untimed:
		return t.own().untimed(), nil
	}
	return t.own(), nil
}

// longPoll waits for a change, or until it is time for a keepalive.
func (t *Responder) longPoll(ctx context.Context, q Query) (HostInfo, error) {
	arrived, wait := time.Now(), min(q.Wait, maxWait)
	interval := wait / 2
	if wait <= urgentWait {
		interval = urgentSampleInterval
	}
	age := interval
	if q.Known == "" {
		age = 0 // something has just changed for the requester
	}
	for ; ; age = interval {
		now := t.sample(age)
		part := &Part{Version: now.version(q.Guests), After: now.at.Sub(arrived)}
		if part.Version != q.Known {
			info := now.info.forGuests(q.Guests)
			info.Wall, info.Part = now.wall, part
			return info, nil
		}
		if part.After >= wait*3/4 {
			return HostInfo{Name: now.info.Name, Wall: now.wall, Part: part}, nil
		}
		if !throttle.Sleep(ctx, time.Until(now.at.Add(interval))) {
			return HostInfo{}, ctx.Err()
		}
	}
}

// sample returns a snapshot that is younger than age.
func (t *Responder) sample(age time.Duration) *snapshot {
	since := time.Now().Add(-age)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last != nil && t.last.at.After(since) {
		return t.last
	}
	now := &snapshot{at: time.Now(), guests: map[string]uint64{}}
	own := t.own()
	now.info, now.wall = own.steady(), own.Wall
	sum := func(of ...any) uint64 {
		b, _ := json.Marshal(of) // these values are also marshalled in every response
		return maphash.Bytes(t.seed, b)
	}
	now.host = sum(own.ShuttingDown, own.LogFull, own.Networks)
	for _, p := range now.info.Processes {
		now.guests[p.Guest] += sum(p)
	}
	for guest, note := range own.Notes {
		now.guests[guest] += sum("note", guest, note, own.NotesSince[guest])
	}
	for guest, why := range own.Forced {
		now.guests[guest] += sum("forced", guest, why)
	}
	for guest, i := range own.Inconsistent {
		now.guests[guest] += sum("inconsistent", guest, i)
	}
	for guest, why := range own.Missing {
		now.guests[guest] += sum("missing", guest, why)
	}
	for guest := range own.Imported {
		now.guests[guest] += sum("imported", guest)
	}
	for guest, nics := range own.NICs {
		now.guests[guest] += sum("cards", guest, nics)
	}
	t.last = now
	return now
}

func (t *snapshot) version(guests []string) string {
	sum := t.host
	for _, guest := range guests {
		sum += t.guests[guest]
	}
	return strconv.FormatUint(sum, 36)
}
