package notify

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
	"github.com/pollux-ha/pollux/storage/durable"
)

// maxBatch is how many events are sent at once, and so how many may be duplicated after a failure.
const maxBatch = 200

// cursor is a collector's position in this member's event log. The log itself is the queue, so nothing is dropped
// however long delivery takes.
type cursor struct {
	// For is a digest of the collector's format and destination. If it changes, forwarding starts over.
	For     string    `json:"for"`
	Began   time.Time `json:"began"`
	Through uint64    `json:"through"`
	Hash    string    `json:"hash,omitempty"` // of that line; empty if unknown
}

func destination(r *alert.Receiver) string {
	at, _, _ := strings.Cut(r.URL, "?") // the query may hold a key, which changes
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%s %s %s %d", r.Format, r.Server, at, r.Since.Unix())))
}

// Progress is a member's forwarding status for one collector.
type Progress struct {
	Waiting uint64    // undelivered events
	Since   time.Time // since when the oldest has waited; zero if none
	Last    time.Time // last delivery; zero if none since the daemon started
	Tried   time.Time // zero: no attempt has ended yet
	Error   string    // of the last attempt
}

// forwarder sends this member's events to one collector.
type forwarder struct {
	notifier *Notifier
	name     string

	// Owned by the notifier's goroutine.
	version uint64
	cancel  context.CancelFunc
	done    chan struct{} // closed when no round is running

	at cursor // owned by the running round

	mu       sync.Mutex
	progress Progress
}

// step starts a round unless one is running. It cancels the round of a collector whose settings have changed.
func (c *forwarder) step(ctx context.Context, e Entry, wg *sync.WaitGroup) {
	if c.done != nil {
		if c.version != e.version {
			c.cancel()
		}
		select {
		case <-c.done:
		default:
			return
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	c.version, c.cancel, c.done = e.version, cancel, done
	wg.Go(func() {
		defer close(done)
		defer cancel()
		err := c.round(ctx, e.Receiver)
		if ctx.Err() != nil {
			return
		}
		c.update(func(p *Progress) {
			if p.Tried, p.Error = time.Now(), ""; err == nil {
				p.Waiting, p.Since = 0, time.Time{}
				return
			}
			if p.Error = err.Error(); p.Since.IsZero() { // the log can't be read
				p.Since = p.Tried
			}
		})
	})
}

func (c *forwarder) update(f func(*Progress)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.progress)
}

func (c *forwarder) snapshot() Progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.progress
}

// round sends all events that the log has now.
func (c *forwarder) round(ctx context.Context, r alert.Receiver) error {
	if c.at.For == "" {
		c.load()
	}
	if c.at.For != destination(&r) {
		c.update(func(p *Progress) { *p = Progress{} })
		c.advance(cursor{For: destination(&r), Began: time.Now()})
	}
	head, err := c.head(ctx)
	if err != nil {
		return err
	}
	for c.at.Through < head {
		events, through, err := c.read(ctx, &r, head)
		if err != nil {
			return err
		}
		next := c.at
		if next.Through, next.Hash = through, ""; len(events) > 0 {
			c.setBacklog(head-events[0].Seq+1, events[0].Time)
			var arrived int
			if arrived, err = c.notifier.SendEvents(ctx, r, events); arrived == 0 {
				return err
			}
			if last := events[arrived-1]; err != nil || last.Seq == through {
				next.Through, next.Hash = last.Seq, last.Hash
			}
			c.update(func(p *Progress) { p.Waiting, p.Since, p.Last = head-next.Through, time.Time{}, time.Now() })
			if err != nil && arrived < len(events) {
				c.setBacklog(head-next.Through, events[arrived].Time)
			}
		}
		if c.advance(next); err != nil {
			return err
		}
	}
	return nil
}

// setBacklog records the number of undelivered events and the time of the oldest. The time is clamped to when the
// collector was added, whatever the event's clock said.
func (c *forwarder) setBacklog(n uint64, oldest time.Time) {
	if oldest.Before(c.at.Began) {
		oldest = c.at.Began
	}
	if now := time.Now(); oldest.After(now) {
		oldest = now
	}
	c.update(func(p *Progress) {
		if p.Waiting = n; p.Since.IsZero() {
			p.Since = oldest
		}
	})
}

// head returns the number of the newest event. If the log no longer has the line that was sent last, it was replaced,
// for example by a restore of this machine, and is sent from its beginning.
func (c *forwarder) head(ctx context.Context) (uint64, error) {
	head, hash, err := c.notifier.Events.Head(ctx)
	if err != nil {
		return 0, err
	}
	if head > c.at.Through && c.at.Hash != "" {
		hash = ""
		for e, err := range c.notifier.Events.Events(ctx, audit.Query{After: c.at.Through, Before: c.at.Through + 2}) {
			if err == nil {
				hash = e.Prev
			}
		}
	}
	if head < c.at.Through || hash != "" && c.at.Hash != "" && hash != c.at.Hash {
		c.notifier.Log.Warn("the event log was replaced, and is sent to a collector from its beginning", zap.String("receiver", c.name))
		c.advance(cursor{For: c.at.For, Began: time.Now()})
	}
	return head, nil
}

// read returns the next batch of events and the number of the last one examined. It skips altered lines, which raise
// their own alarm.
func (c *forwarder) read(ctx context.Context, r *alert.Receiver, head uint64) (events []eventformat.Event, through uint64, err error) {
	for line, err := range c.notifier.Events.Lines(ctx, audit.Query{Filter: audit.Filter{Since: r.Since}, After: c.at.Through, Before: head + 1}) {
		if errors.As(err, new(*audit.Broken)) {
			continue
		}
		if err != nil {
			return nil, 0, err
		}
		e := eventformat.Event{Line: bytes.Clone(bytes.TrimSuffix(line, []byte("\n"))), Cluster: c.notifier.Cluster}
		if json.Unmarshal(line, &e.Event) != nil {
			continue
		}
		if events = append(events, e); len(events) == maxBatch {
			return events, e.Seq, nil
		}
	}
	return events, head, nil
}

func (c *forwarder) path() string { return filepath.Join(c.notifier.Dir, c.name+".json") }

// load reads the cursor. If that fails, everything is sent again: duplicates are better than gaps.
func (c *forwarder) load() {
	b, err := os.ReadFile(c.path())
	if err != nil || json.Unmarshal(b, &c.at) != nil {
		c.at = cursor{}
	}
}

// advance sets and saves the cursor. If saving fails, events are sent again after the next restart.
func (c *forwarder) advance(to cursor) {
	c.at = to
	b, err := json.Marshal(to)
	if err == nil {
		err = durable.MkdirAll(c.notifier.Dir, 0o700)
	}
	if err == nil {
		err = durable.WriteFile(c.path(), b, 0o600)
	}
	if err != nil {
		c.notifier.Log.Warn("save a collector's position", zap.String("receiver", c.name), zap.Error(err))
	}
}
