// Package observer keeps what this member sees of guests, and asks the others for what they saw. So the time without protection is known
// whichever member is lost, or was away for a while.
//
// Nothing waits for its files: one goroutine looks, and another one writes.
package observer

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// beatEvery is how often it is noted that the last looks still hold: so much is not known after a power failure.
	beatEvery = time.Minute
	// idleEvery is the time between two looks while no guest is meant to run: a start is a change, and has its look at once.
	idleEvery = 10 * time.Minute
	// settle is the time from a change of a guest to the look at it. What changes meanwhile is one look.
	settle = 200 * time.Millisecond
	// jump is by how much the clock may differ from the time that has passed. Beyond that somebody has set it.
	jump = 5 * time.Second
	// queueMax bounds the batches that wait for the disk, and endTime the wait for them in the end.
	queueMax = 256
	endTime  = 2 * time.Second
	// A guest whose state changes all the time has so many entries, and more only where its state gets worse: what is kept errs to that side.
	entriesPerSecond, entriesBurst = 1.0 / 60, 200
	guestsMax                      = 8192
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host string // this member
	Dir  string
	Log  *zap.Logger
	// Events is this member's event log.
	Events *audit.History
	// Logs reads all event logs of all members, present and former.
	Logs *history.History
	// Copies returns the sealed records of guests that this member holds. It may be nil.
	Copies func() []seal.Copy
	// Every is the time between two looks.
	Every time.Duration
	// Guests are all guests of the cluster, and Followed those that this member sees.
	Guests, Followed func() iter.Seq[*raftstate.Assignment]
	Exists           func(guest string) bool
	// Hear has the members say how they are, where that was long ago, and Judge decides by it how guests are.
	Hear  func(ctx context.Context)
	Judge func() func(raftstate.Assignment) health.Health
	// Majority says whether this member reaches one, and knows what it has decided.
	Majority func() bool
	// Hears says whether another member has answered this one lately.
	Hears func(member string) bool
	// Maintained says whether a host is left by its guests for planned work.
	Maintained func(host string) bool
	// Objectives are those of guests, by name.
	Objectives func() map[string]availability.Objective
	// Others are the other members, and Ask puts a question to one of them.
	Others func() []string
	Ask    func(ctx context.Context, member, what string, in, out any) error
	// AskOverseer passes a question on to a member that follows all guests; false: this one has to answer it.
	AskOverseer func(ctx context.Context, what string, in, out any) bool
	// Now is the clock that people set, and Boot the time since the machine was switched on.
	Now  func() time.Time
	Boot func() time.Duration
}

// Availability is the record of one member.
type Availability struct {
	Deps
	store   store
	changed chan struct{}
	reading chan struct{} // holds one token: a disk that hangs takes one goroutine, not one for each question
	queue   chan batch
	written chan struct{} // closed when the writer has ended
	answers answers
	// compared are the guests with an objective, as Watch has found them last.
	compared atomic.Pointer[comparison]

	// lost is the first of the batches that are not in the files; nil: all are.
	lost atomic.Pointer[mark]

	// What follows belongs to the goroutine that looks.
	number  uint64 // of the last batch
	last    map[string]availability.Look
	clock   time.Time     // of the last look
	passed  time.Duration // since boot, then
	beat    time.Duration // since boot, when the last one was written
	changes *throttle.Limiter
}

// mark tells batches apart.
type mark struct {
	number uint64
	at     time.Time
}

// batch is what is to be written at once. beat says that all up to its time is known.
type batch struct {
	mark
	entries []availability.Entry
	now     []availability.Look // all that holds, for a new file
	beat    bool
}

// New makes an Availability that has seen nothing yet.
func New(p Deps) *Availability {
	c := &Availability{
		Deps: p, store: store{dir: p.Dir}, changed: make(chan struct{}, 1), reading: make(chan struct{}, 1), queue: make(chan batch, queueMax),
		written: make(chan struct{}), last: map[string]availability.Look{}, changes: throttle.New(entriesPerSecond, entriesBurst, guestsMax),
	}
	c.answers.init()
	return c
}

// Nudge has it look soon, because a guest has changed. It does not block.
func (c *Availability) Nudge() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// Run looks at guests until ctx ends.
func (c *Availability) Run(ctx context.Context) {
	go c.write() // which a disk may keep for ever
	defer func() {
		c.look(ctx, true)
		close(c.queue)
		select {
		case <-c.written:
		case <-time.After(endTime):
		}
	}()
	for {
		next := idleEvery
		if c.look(ctx, false) {
			next = c.Every
		}
		t := time.NewTimer(next)
		select {
		case <-t.C:
		case <-c.changed:
			if !throttle.Sleep(ctx, settle) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// isMeant says that a guest runs, or should.
func isMeant(a *raftstate.Assignment) bool {
	return a.Mode != raftstate.Stopped || a.Desired == raftstate.DesiredRunning || a.Halted != ""
}

// look notes what has changed since the last look. It returns whether any guest is meant to run.
func (c *Availability) look(ctx context.Context, end bool) bool {
	guests := slices.DeleteFunc(slices.Collect(c.Followed()), (*raftstate.Assignment).IsTrial)
	busy := slices.ContainsFunc(guests, isMeant)
	if !end && busy {
		c.Hear(ctx)
	}
	now, boot := c.Now().Round(0), c.Boot()
	c.number++
	b := batch{mark: mark{c.number, now}}
	if !c.clock.IsZero() {
		was := c.clock.Add(boot - c.passed)
		if off := now.Sub(was); off.Abs() > jump {
			b.entries = append(b.entries, availability.Entry{Away: &availability.Away{From: was, To: now}})
			clear(c.last)
		}
	}
	c.clock, c.passed = now, boot
	majority, judge := c.Majority(), c.Judge()
	there := map[string]bool{}
	for _, a := range guests {
		there[a.Guest] = true
		h := health.Health{State: health.Stopped}
		if isMeant(a) {
			h = judge(*a)
		}
		before, known := c.last[a.Guest]
		l := availability.See(*a, h, c.Host, majority, c.Hears, before).Planned(*a, c.Maintained).After(before)
		l.At = now
		if known && (l.Same(before) || !l.Worse(before) && c.changes.Take(a.Guest, now) > 0) {
			continue
		}
		c.last[a.Guest] = l
		b.entries = append(b.entries, availability.Entry{Look: &l})
	}
	for guest, l := range c.last {
		if there[guest] {
			continue
		}
		delete(c.last, guest)
		if c.Exists(guest) {
			b.entries = append(b.entries, availability.Entry{Look: new(availability.LookAway(guest, now))})
		} else if l.State != availability.Stopped || l.Code != "" { // it was stopped and deleted since the last look
			b.entries = append(b.entries, availability.Entry{Look: &availability.Look{At: now, Guest: guest, State: availability.Stopped, Sight: l.Sight}})
		}
	}
	busy = busy || c.lost.Load() != nil // until it is written what holds now
	if b.beat = end || busy && (c.beat == 0 || boot-c.beat >= beatEvery); b.beat {
		c.beat = boot
	}
	if len(b.entries) == 0 && !b.beat {
		return busy
	}
	for _, l := range c.last {
		b.now = append(b.now, l)
	}
	select {
	case c.queue <- b:
	default: // the disk hangs
		c.lost.CompareAndSwap(nil, &b.mark)
		busy = true
	}
	return busy
}
