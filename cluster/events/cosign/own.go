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
	maxCompareInterval = 10 * time.Minute
	// maxCounts bounds the counts that a member reports.
	maxCounts = 1024
)

// ownLog is one of this member's logs, with the files that feed it.
type ownLog struct {
	kind   seal.Kind
	source source
	lock   chan struct{} // semaphore of size 1, held while feeding; guards the fields below

	sealed      *sealedLog // nil until chosen
	followed    string     // the files' stamp at the last read; "" forces a full comparison
	compared    string     // the files' stamp at the last full comparison
	nextCompare time.Time
}

// feed seals new lines from the files, and starts the next log if they do not continue this one. thorough forces a full
// comparison.
func (n *Cosigner) feed(ctx context.Context, o *ownLog, thorough bool) error {
	done, err := acquire(ctx, o.lock)
	if err != nil {
		return err
	}
	defer done()
	stamp := o.source.stamp() + "."
	if o.sealed == nil || !n.holds(o.sealed) {
		o.sealed, o.followed = n.newestOwn(o.kind), ""
	}
	thorough = thorough || o.followed == "" || stamp != o.compared && time.Now().After(o.nextCompare)
	conflict := n.takeConflict(o.kind)
	if !thorough && stamp == o.followed && conflict == nil {
		n.publishFeed(o, nil, nil)
		return nil
	}
	var counts []seal.Count
	if o.kind == seal.Events {
		counts, err = n.counted(ctx) // before the lines, which then include the summary of any removed count
	}
	if err == nil {
		err = n.seal(ctx, o, stamp, thorough, conflict)
	}
	if o.followed = stamp; err != nil {
		o.followed = ""
		n.discardIfDamaged(err, o.sealed)
		err = fmt.Errorf("seal this member's %s: %w", o.kind, err)
	}
	n.publishFeed(o, &counts, err)
	return err
}

// seal reads the files into the log. conflict is a head signed by this member that another member holds, and that this
// log does not seem to contain.
func (n *Cosigner) seal(ctx context.Context, o *ownLog, stamp string, thorough bool, conflict *seal.Head) error {
	err := errPositionLost
	if !thorough {
		err = n.growOwn(ctx, o.sealed, func(was *state, add func([]byte) error) error { return o.source.follow(ctx, was.last, add) })
	}
	var how mismatchError
	if errors.Is(err, errPositionLost) {
		began := time.Now()
		if err = n.compare(ctx, o, o.sealed); errors.As(err, &how) {
			// logrotate may have just moved the file. Check makes the writer restore it, or log what is missing.
			_ = n.Events.Check(ctx)
			err = n.compare(ctx, o, o.sealed)
		}
		o.compared, o.nextCompare = stamp, time.Now().Add(min(max(n.Timing.CompareInterval, time.Duration(n.Timing.CompareFactor)*time.Since(began)), maxCompareInterval))
	}
	switch {
	case errors.As(err, &how):
		// The sealed records come from this member's own copy, which may be what is damaged.
		if err := o.sealed.check(ctx); err != nil {
			return err
		}
		return n.startNextLog(ctx, o, o.sealed.state().head.Point, string(how))
	case err != nil || conflict == nil || conflict.Log.Number < o.sealed.name.Number:
		return err
	}
	if has, err := o.sealed.hasPrefix(o.sealed.state(), conflict.Point); err != nil || has && conflict.Log == o.sealed.name {
		return err
	}
	return n.startNextLog(ctx, o, conflict.Point, "another member holds records that this one has signed and does not have")
}

func (n *Cosigner) compare(ctx context.Context, o *ownLog, b *sealedLog) error {
	return n.growOwn(ctx, b, func(was *state, add func([]byte) error) error {
		return o.source.compare(ctx, b.records(was, 0), add)
	})
}

func (n *Cosigner) growOwn(ctx context.Context, b *sealedLog, fill func(*state, func([]byte) error) error) error {
	return b.grow(ctx, fill, func(t *seal.Tree) (seal.Head, error) { return n.key.SignHead(b.name, t), nil })
}

// startNextLog seals the files as they are, as the successor of the log that ends at end.
func (n *Cosigner) startNextLog(ctx context.Context, o *ownLog, end seal.Point, why string) error {
	o.sealed = n.getOrCreate(end.Log.Next(), n.key.Key)
	if err := n.compare(ctx, o, o.sealed); err != nil {
		return err
	}
	n.note(seal.Restarted, map[string]any{"log": o.sealed.name.Dir(), "reason": why, "head": end.String()})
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
	return n.getOrCreate(name, n.key.Key)
}

func (n *Cosigner) counted(ctx context.Context) (all []seal.Count, err error) {
	sums, err := n.History.Counted(ctx)
	for _, e := range sums[:min(len(sums), maxCounts)] { // new counts come last, so none that was reported drops out
		count, _ := e.Detail["count"].(uint64)
		first, _ := e.Detail["first"].(time.Time)
		all = append(all, seal.Count{Kind: string(e.Kind), Guest: e.Guest, Count: count, First: first})
	}
	return all, err
}

// feedStatus is the published status of one of this member's logs.
type feedStatus struct {
	sealed   *sealedLog // nil until its files have been read
	at       time.Time  // time of the last poll
	err      error      // result of the last poll
	conflict *seal.Head
}

// publishFeed publishes the result of a poll. counts is nil if the files were not read.
func (n *Cosigner) publishFeed(o *ownLog, counts *[]seal.Count, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.own[o.kind]
	if f.at, f.err = time.Now(), err; counts == nil {
		return
	}
	if err == nil {
		if f.sealed = o.sealed; o.kind == seal.Events {
			n.counts = *counts
		}
	}
	n.wakeAll()
}

func (n *Cosigner) takeConflict(kind seal.Kind) (h *seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h, n.own[kind].conflict = n.own[kind].conflict, nil
	return h
}

// reportConflict makes feed examine a head signed by this member that the current log does not seem to contain.
func (n *Cosigner) reportConflict(h seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if f := n.own[h.Log.Kind]; f.conflict == nil || f.conflict.Log.Number < h.Log.Number {
		f.conflict = &h
	}
}
