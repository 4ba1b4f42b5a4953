package cosign

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// callTimeout is how long a member may take to respond, in addition to the long poll.
	callTimeout = 15 * time.Second
	// maxThirdPartyLogs bounds the logs that a member accepts from members other than their owners. From owners it
	// accepts four times as many.
	maxThirdPartyLogs = 512
	// maxBackoffFactor limits the backoff after a failed request, in poll intervals.
	maxBackoffFactor = 16
)

// watch is the state of polling one live member.
type watch struct {
	cancel context.CancelFunc
	asked  chan struct{} // signals a request from that member, which shows that it is back
	// silent is how long the member has shown no acceptable head, and why is the reason. Only time in which this daemon
	// ran counts.
	silent time.Duration
	why    string
	logged bool // the silence is recorded in the event log
}

// overseers returns a function that reports whether a member keeps copies of all logs.
func (n *Cosigner) overseers() func(member string) bool {
	var some []string
	if n.Overseers != nil {
		some = n.Overseers()
	}
	return func(member string) bool { return some == nil || slices.Contains(some, member) }
}

// startWatches watches exactly the live members whose logs this member keeps, or that keep this member's.
func (n *Cosigner) startWatches(ctx context.Context, work *sync.WaitGroup) {
	keeps, wanted := n.overseers(), map[string]bool{}
	for _, o := range n.Others() {
		if o.Alive && (keeps(n.Member) || keeps(o.Name)) {
			wanted[o.Name] = true
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, w := range n.watches {
		if !wanted[name] {
			w.cancel()
			delete(n.watches, name)
			delete(n.failing, "copy of "+name)
		}
	}
	for name := range wanted {
		if n.watches[name] == nil {
			ctx, cancel := context.WithCancel(ctx)
			w := &watch{cancel: cancel, asked: make(chan struct{}, 1)}
			n.watches[name] = w
			work.Go(func() { n.watch(ctx, name, w) })
		}
	}
}

// peerError marks a failure caused by another member, as opposed to this member's disk.
type peerError struct{ error }

func (e peerError) Unwrap() error { return e.error }

func (n *Cosigner) watch(ctx context.Context, member string, w *watch) {
	var known string
	var spread time.Time
	for rest := n.Timing.PollInterval; throttle.Sleep(ctx, n.Timing.PollInterval/10); {
		keeps := n.overseers()
		all := time.Since(spread) > n.Timing.SpreadInterval && keeps(n.Member) && keeps(member)
		state, err := n.exchange(ctx, member, headsRequest{Key: n.key.String(), Known: known, All: all, Mine: !keeps(n.Member)})
		if ctx.Err() != nil {
			return
		}
		var other peerError
		if known = state; errors.As(err, &other) {
			n.markUnresponsive(w, other)
		} else {
			n.markResponsive(member)
			_ = n.trackFailure("copy of "+member, err)
		}
		if err == nil {
			if rest = n.Timing.PollInterval; all {
				spread = time.Now()
			}
			continue
		}
		throttle.Sleep(ctx, n.Timing.PollInterval) // two failing members would otherwise wake each other in a busy loop
		select {
		case <-time.After(rest - n.Timing.PollInterval):
		case <-w.asked:
		case <-ctx.Done():
		}
		rest = min(2*rest, maxBackoffFactor*n.Timing.PollInterval)
	}
}

func (n *Cosigner) ask(ctx context.Context, member, what string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, n.Timing.LongPoll+callTimeout)
	defer cancel()
	if err := n.Ask(ctx, member, what, in, out); err != nil {
		return peerError{err}
	}
	return nil
}

// exchange requests a member's heads once, fetches new records and verifies them. It returns the response's state if
// that was processed completely.
func (n *Cosigner) exchange(ctx context.Context, member string, q headsRequest) (state string, err error) {
	// A third member may deliver more records meanwhile, so compare the response with the heads from before the
	// request.
	before := map[seal.Name]seal.Head{}
	for _, b := range n.sealedLogsOf(member) {
		before[b.name] = b.state().head
	}
	var a headsResponse
	if err := n.ask(ctx, member, HeadsCall, q, &a); err != nil {
		return "", err
	}
	// Sync the copies first, because they may show that this member has lost records. Their errors are no evidence
	// against the sender.
	_ = n.syncCopies(ctx, member, a.Copies, false)
	if q.Mine {
		return a.State, nil
	}
	var errs []error
	kinds := map[seal.Kind]bool{}
	for _, s := range a.Own[:min(len(a.Own), len(n.feeds))] {
		key, head, err := s.open(n.find)
		if err == nil && !n.hasKey(member, key) {
			err = errors.New("it signs with a key that it has not shown")
		}
		if err != nil {
			return "", peerError{err}
		}
		kinds[head.Log.Kind] = true
		errs = append(errs, n.syncFromOwner(ctx, key, head, before[head.Log], a.Counts))
	}
	switch err := errors.Join(errs...); {
	case err != nil:
		return "", err
	case a.Stuck != "":
		return a.State, peerError{errors.New(a.Stuck)}
	case len(kinds) < len(n.feeds):
		return a.State, peerError{errors.New("it does not show all of its logs")}
	}
	return a.State, nil
}

// syncFromOwner fetches and verifies a head that its owner presents as current. had is this member's previous head of
// that log.
func (n *Cosigner) syncFromOwner(ctx context.Context, key seal.Key, head, had seal.Head, counts []seal.Count) error {
	member := head.Log.Member
	if !n.trackCurrent(head.Log) {
		return peerError{fmt.Errorf("it has gone back to %s", head.Log.Dir())}
	}
	if head.Size < had.Size {
		n.addFinding(head.Log, shorter, fmt.Sprintf("%s shows %d records of %s, and had signed %d", member, head.Size, head.Log.Dir(), had.Size), had, head)
		return peerError{errors.New("its log is shorter than it was")}
	}
	if n.count() >= 4*maxThirdPartyLogs && n.find(head.Log) == nil {
		return fmt.Errorf("%s has reached the limit of %d logs", n.Member, n.count())
	}
	b := n.getOrCreate(head.Log, key)
	err := n.syncLog(ctx, member, b, key, head)
	if errors.Is(err, errOtherRecords) {
		n.addForkFinding(b, head)
	}
	if err != nil || head.Log.Kind != seal.Events {
		return err
	}
	return n.verifyCounts(ctx, b, counts[:min(len(counts), maxCounts)])
}

func (n *Cosigner) count() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.logs)
}

// syncCopies syncs from a member's copies of logs that it does not write. Unless urgent is set, it skips new records
// that their owner will send: a member that served them slowly could block them altogether.
func (n *Cosigner) syncCopies(ctx context.Context, member string, all []signed, urgent bool) error {
	var errs []error
	for _, s := range all[:min(len(all), 4*maxThirdPartyLogs)] {
		key, head, err := s.open(n.find)
		if err != nil || head.Log.Cluster != n.Cluster {
			continue
		}
		b := n.find(head.Log)
		more := b == nil || head.Size > b.state().size()
		switch {
		case key == n.key.Key && n.handleOwnHead(head):
			continue
		case more && !urgent && n.ownerWillSend(head.Log), b == nil && n.count() >= maxThirdPartyLogs:
			continue
		case b == nil:
			b = n.getOrCreate(head.Log, key)
		}
		err = n.syncLog(ctx, member, b, key, head)
		switch {
		case !errors.Is(err, errOtherRecords) || b.state() == nil:
		case key == n.key.Key && !b.state().head.IsCosigned(): // signed by this member after it lost records; its next log has them
			n.discardIfDamaged(fmt.Errorf("%w: the others hold what this member had signed before", errDamaged), b)
		case key != n.key.Key && !more: // with new records, those may be false rather than the head
			n.addForkFinding(b, head)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// handleOwnHead handles a head signed by this member if it belongs to the current log or a later one, and reports
// whether it did.
func (n *Cosigner) handleOwnHead(head seal.Head) bool {
	n.mu.Lock()
	b := n.own[head.Log.Kind].sealed
	n.mu.Unlock()
	if b == nil || head.Log.Number < b.name.Number {
		return b == nil
	}
	if has, _ := b.hasPrefix(b.state(), head.Point); !has || head.Log != b.name { // feed determines whether the copy is damaged
		n.reportConflict(head)
		return true
	}
	n.mergeCosignatures(b, head)
	return true
}

// mergeCosignatures verifies and adds only the cosignatures that the log would keep. Members resend all that they have,
// and verifying them each time would be a tenth of a busy daemon's work.
func (n *Cosigner) mergeCosignatures(b *sealedLog, head seal.Head) {
	if head, good := b.state().withNewCosignatures(head).Cosigners(n.cosigners()); len(good) > 0 {
		b.addCosignatures(head)
		n.mu.Lock()
		defer n.mu.Unlock()
		n.wakeAll()
	}
}

var errOtherRecords = peerError{errors.New("its records are not those that were signed before")}

// syncLog fetches the records up to a head from a member, and cosigns the head.
func (n *Cosigner) syncLog(ctx context.Context, member string, b *sealedLog, key seal.Key, head seal.Head) (err error) {
	defer func() { n.discardIfDamaged(err, b) }()
	if b.key != key {
		return peerError{fmt.Errorf("%s is signed by another key", head.Log.Dir())}
	}
	if s := b.state(); s == nil || head.Size > s.size() {
		err = b.grow(ctx, func(was *state, add func([]byte) error) error { return n.fetch(ctx, member, head, was.size(), add) }, func(t *seal.Tree) (seal.Head, error) {
			if t.Root() != head.Root {
				return head, errOtherRecords
			}
			bare, _ := head.Cosigners(nil)
			if b.name.Member == n.Member {
				return bare, nil
			}
			return bare.With(n.key.Cosign(head, time.Now())), nil
		})
		if err != nil {
			return err
		}
		n.mu.Lock()
		n.wakeAll()
		n.mu.Unlock()
	}
	switch has, err := b.hasPrefix(b.state(), head.Point); {
	case err != nil:
		return err
	case !has:
		return errOtherRecords
	}
	n.mergeCosignatures(b, head)
	return nil
}

// fetch adds the records of a head, starting at index from.
func (n *Cosigner) fetch(ctx context.Context, member string, head seal.Head, from int64, add func([]byte) error) error {
	for from < head.Size {
		var a recordsResponse
		if err := n.ask(ctx, member, RecordsCall, recordsRequest{head.Log.String(), from, head.Size}, &a); err != nil {
			return err
		}
		for record, err := range seal.Records(bytes.NewReader(a.Lines)) {
			if from++; err != nil || from > head.Size {
				return peerError{errors.New("it sent other records than were requested")}
			}
			if err := add(record); err != nil {
				return err
			}
		}
		if from < head.Size && len(a.Lines) < batchBytes {
			return peerError{errors.New("it sent fewer records than were requested")}
		}
		if from < head.Size && member == head.Log.Member {
			n.markResponsive(member) // copying years of records takes a while
		}
	}
	return nil
}

func isPeerError(err error) bool {
	var other peerError
	return errors.As(err, &other)
}
