package cosign

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
)

const (
	// maxCompareInterval bounds the time between comparisons of changing files, however long the last one took: the
	// disk may have hung.
	restMax = 10 * time.Minute
	// maxCounts bounds the counts that a member reports.
	countsMax = 1024
)

// ownLog is one of this member's logs, with the files that feed it.
type own struct {
	kind   seal.Kind
	source source
	turn   chan struct{} // semaphore of size 1, held while feeding; guards the fields below

	book     *sealedLog // nil until chosen
	followed string     // the files' stamp at the last read; "" forces a full comparison
	compared string     // the files' stamp at the last full comparison
	rested   time.Time
}

// feed seals new lines from the files, and starts the next log if they do not continue this one. thorough forces a full
// comparison.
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
		counts, err = n.counted(ctx) // before the lines, which then include the summary of any removed count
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

// seal reads the files into the log. conflict is a head signed by this member that another member holds, and that this
// log does not seem to contain.
func (n *Cosigner) seal(ctx context.Context, o *own, stamp string, thorough bool, shown *seal.Head) error {
	err := errLost
	if !thorough {
		err = n.growOwn(ctx, o.book, func(was *state, add func([]byte) error) error { return o.source.follow(ctx, was.last, add) })
	}
	var how differs
	if errors.Is(err, errLost) {
		began := time.Now()
		if err = n.compare(ctx, o, o.book); errors.As(err, &how) {
			// logrotate may have just moved the file. Check makes the writer restore it, or log what is missing.
			_ = n.Events.Check(ctx)
			err = n.compare(ctx, o, o.book)
		}
		o.compared, o.rested = stamp, time.Now().Add(min(max(n.Pace.Compare, time.Duration(n.Pace.Rest)*time.Since(began)), restMax))
	}
	switch {
	case errors.As(err, &how):
		// The sealed records come from this member's own copy, which may be what is damaged.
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

// startNextLog seals the files as they are, as the successor of the log that ends at end.
func (n *Cosigner) beginAnew(ctx context.Context, o *own, end seal.Point, why string) error {
	o.book = n.book(end.Log.Next(), n.key.Key)
	if err := n.compare(ctx, o, o.book); err != nil {
		return err
	}
	n.note(seal.BegunAnew, map[string]any{"log": o.book.name.Dir(), "reason": why, "head": end.String()})
	return nil
}

// newestOwn returns the highest-numbered log of this member's key, or a new first one.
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
	for _, e := range sums[:min(len(sums), countsMax)] { // new counts come last, so none that was reported drops out
		count, _ := e.Detail["count"].(uint64)
		first, _ := e.Detail["first"].(time.Time)
		all = append(all, seal.Count{Kind: string(e.Kind), Guest: e.Guest, Count: count, First: first})
	}
	return all, err
}

// feedStatus is the published status of one of this member's logs.
type feeding struct {
	book  *sealedLog // nil until its files have been read
	at    time.Time  // time of the last poll
	err   error      // result of the last poll
	shown *seal.Head
}

// publishFeed publishes the result of a poll. counts is nil if the files were not read.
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

// reportConflict makes feed examine a head signed by this member that the current log does not seem to contain.
func (n *Cosigner) show(h seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if f := n.own[h.Log.Kind]; f.shown == nil || f.shown.Log.Number < h.Log.Number {
		f.shown = &h
	}
}
