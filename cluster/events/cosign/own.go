package cosign

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
)

const (
	// restMax bounds the time between two comparisons of files that change, however long the last one took: its disk may have hung.
	restMax = 10 * time.Minute
	// countsMax bounds the counts that a member tells of.
	countsMax = 1024
)

// own is one of this member's logs, with the files that feed it.
type own struct {
	kind   seal.Kind
	source source
	turn   chan struct{} // holds one token while it is fed, and guards the fields below

	book     *sealedLog // nil: not chosen yet
	followed string     // the stamp of the files when they were read last; "": what is sealed of them has to be found out
	compared string     // the same, when they were compared
	rested   time.Time
}

// feed seals what the files have, and begins the next log if they do not continue this one. thorough compares all of them in any case.
func (n *Cosigner) feed(ctx context.Context, o *own, thorough bool) error {
	done, err := take(ctx, o.turn)
	if err != nil {
		return err
	}
	defer done()
	stamp := o.source.stamp() + "."
	if o.book == nil || !n.holds(o.book) {
		o.book, o.followed = n.newestOwn(o.kind), ""
	}
	thorough = thorough || o.followed == "" || stamp != o.compared && time.Now().After(o.rested)
	shown := n.takeShown(o.kind)
	if !thorough && stamp == o.followed && shown == nil {
		n.fed(o, nil, nil)
		return nil
	}
	var counts []seal.Count
	if o.kind == seal.Events {
		counts, err = n.counted(ctx) // before the lines: a count that is gone has its sum among them
	}
	if err == nil {
		err = n.seal(ctx, o, stamp, thorough, shown)
	}
	if o.followed = stamp; err != nil {
		o.followed = ""
		n.discardIf(err, o.book)
		err = fmt.Errorf("seal this member's %s: %w", o.kind, err)
	}
	n.fed(o, &counts, err)
	return err
}

// seal has the files read. shown is a head of this member's that another member holds, and that this one did not seem to have.
func (n *Cosigner) seal(ctx context.Context, o *own, stamp string, thorough bool, shown *seal.Head) error {
	err := errLost
	if !thorough {
		err = n.growOwn(ctx, o.book, func(was *state, add func([]byte) error) error { return o.source.follow(ctx, was.last, add) })
	}
	var how differs
	if errors.Is(err, errLost) {
		began := time.Now()
		if err = n.compare(ctx, o, o.book); errors.As(err, &how) {
			// logrotate may have taken the file a moment ago. Its writer then puts it back, or says what is missing.
			_ = n.Events.Check(ctx)
			err = n.compare(ctx, o, o.book)
		}
		o.compared, o.rested = stamp, time.Now().Add(min(max(n.Pace.Compare, time.Duration(n.Pace.Rest)*time.Since(began)), restMax))
	}
	switch {
	case errors.As(err, &how):
		// What is sealed is read from this member's own copy, which may be the one that is damaged.
		if err := o.book.check(ctx); err != nil {
			return err
		}
		return n.beginAnew(ctx, o, o.book.state().head.Point, string(how))
	case err != nil || shown == nil || shown.Log.Number < o.book.name.Number:
		return err
	}
	if has, err := o.book.has(o.book.state(), shown.Point); err != nil || has && shown.Log == o.book.name {
		return err
	}
	return n.beginAnew(ctx, o, shown.Point, "another member holds records that this one has signed and does not have")
}

func (n *Cosigner) compare(ctx context.Context, o *own, b *sealedLog) error {
	return n.growOwn(ctx, b, func(was *state, add func([]byte) error) error {
		return o.source.compare(ctx, b.records(was, 0), add)
	})
}

func (n *Cosigner) growOwn(ctx context.Context, b *sealedLog, fill func(*state, func([]byte) error) error) error {
	return b.grow(ctx, fill, func(t *seal.Tree) (seal.Head, error) { return n.key.SignHead(b.name, t), nil })
}

// beginAnew seals the files as they stand, as the log after the one that ends at a point.
func (n *Cosigner) beginAnew(ctx context.Context, o *own, end seal.Point, why string) error {
	o.book = n.book(end.Log.Next(), n.key.Key)
	if err := n.compare(ctx, o, o.book); err != nil {
		return err
	}
	n.note(seal.BegunAnew, map[string]any{"log": o.book.name.Dir(), "reason": why, "head": end.String()})
	return nil
}

// newestOwn is the book of this member's key with the highest number, or a first one.
func (n *Cosigner) newestOwn(kind seal.Kind) *sealedLog {
	name := n.key.Log(kind, 1)
	for _, b := range n.sealedLogs() {
		if b.key == n.key.Key && b.name.Kind == kind && b.name.Number > name.Number {
			name = b.name
		}
	}
	return n.book(name, n.key.Key)
}

func (n *Cosigner) counted(ctx context.Context) (all []seal.Count, err error) {
	sums, err := n.History.Counted(ctx)
	for _, e := range sums[:min(len(sums), countsMax)] { // new ones come at the end, so none that was told of drops out
		count, _ := e.Detail["count"].(uint64)
		first, _ := e.Detail["first"].(time.Time)
		all = append(all, seal.Count{Kind: string(e.Kind), Guest: e.Guest, Count: count, First: first})
	}
	return all, err
}

// feeding is what others may know of one of this member's logs.
type feeding struct {
	book  *sealedLog // nil: its files were not read yet
	at    time.Time  // when they were looked at last
	err   error      // of that
	shown *seal.Head
}

// fed publishes the outcome of a look at the files. counts is nil if they were not read.
func (n *Cosigner) fed(o *own, counts *[]seal.Count, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.own[o.kind]
	if f.at, f.err = time.Now(), err; counts == nil {
		return
	}
	if err == nil {
		if f.book = o.book; o.kind == seal.Events {
			n.counts = *counts
		}
	}
	n.wakeAll()
}

func (n *Cosigner) takeShown(kind seal.Kind) (h *seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h, n.own[kind].shown = n.own[kind].shown, nil
	return h
}

// show has feed look at a head of this member's key that the present log does not seem to have.
func (n *Cosigner) show(h seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if f := n.own[h.Log.Kind]; f.shown == nil || f.shown.Log.Number < h.Log.Number {
		f.shown = &h
	}
}
