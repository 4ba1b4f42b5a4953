// Package cosign prevents any member from rewriting its logs on its own. Each member seals its own logs, keeps copies
// of the others', and cosigns their heads. There is no leader. In a large cluster only the overseers keep copies and
// cosign, and the other members query only them.
//
// A member long-polls each other member for its heads. It fetches the records that it lacks, verifies them against the
// head, makes them durable, and cosigns. The owner receives the cosignature in the response to its own poll. Logs of
// former members spread the same way, so they outlive the machines that first copied them.
//
// Invariants: Nothing waits for a cosigner, which only reads what others have made durable and needs no quorum. A head
// is published only after its records are durable, so no crash makes a member contradict itself. A copy only grows.
// Troubles and Status access no file.
package cosign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

// Timing holds a cosigner's intervals and timeouts.
type Timing struct {
	PollInterval      time.Duration // between polls of this member's files
	CompareInterval   time.Duration // minimum between full comparisons of the files with the sealed log
	CompareFactor     int64         // the same, as a multiple of the last comparison's duration
	LongPoll          time.Duration // how long a response waits for a new head
	SpreadInterval    time.Duration // between queries for the logs of third members
	KeepInterval      time.Duration // between the heads of a log that are kept permanently
	SilenceTimeout    time.Duration // until a live member that shows no head raises an alarm
	UncosignedTimeout time.Duration // until records that no other member has cosigned raise an alarm
}

// DefaultTiming is the timing that the daemon uses.
var DefaultTiming = Timing{
	PollInterval: 250 * time.Millisecond, CompareInterval: 10 * time.Second, CompareFactor: 200,
	LongPoll: 20 * time.Second, SpreadInterval: time.Minute, KeepInterval: time.Hour, SilenceTimeout: 5 * time.Minute, UncosignedTimeout: time.Hour,
}

// Peer is another member that seals logs.
type Peer struct {
	Name  string
	Alive bool
}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Cluster, Member string
	Dir             string // of the sealed logs
	KeyDir          string
	Log             *zap.Logger
	Timing          Timing
	// EventLog is the path of this member's event log, which Events writes and History reads.
	EventLog string
	Events   *audit.Log
	History  *audit.History
	// Reports is the directory of this member's availability history, which keeps the files of the last Months months.
	Reports string
	Months  int
	// Outside is an external witness, or nil.
	Outside *Outside
	Others  func() []Peer
	// Overseers returns the members that keep copies of all logs. It is nil, or returns nil, if all members do.
	Overseers func() []string
	Ask       func(ctx context.Context, member, what string, in, out any) error
}

// Cosigner seals, copies and cosigns logs on one member.
type Cosigner struct {
	Deps
	feeds   []*ownLog
	key     *seal.Signer  // set before opened is closed
	opened  chan struct{} // closed once key, logs and memory are loaded
	reading chan struct{} // semaphore for handlers that read files; bounds the goroutines that a hung disk blocks
	writing chan struct{} // semaphore of size 1 for the state file

	mu            sync.Mutex // never held while waiting for a disk or a member
	logs          map[seal.Name]*sealedLog
	own           map[seal.Kind]*feedStatus
	counts        []seal.Count // this member's
	memory        memory
	dirty         bool // memory has unsaved changes
	watches       map[string]*watch
	woken         chan struct{}       // closed and replaced on every new head
	failing       map[string]*failure // by failing activity
	uncosignedFor time.Duration       // how long this member's newest records have lacked a cosignature
	cosignedSize  int64               // the number of cosigned records during that time
	lastTick      time.Time
}

// maxReaders limits the handlers that read files concurrently.
const maxReaders = 4

// New returns a cosigner. It does not access any file.
func New(p Deps) *Cosigner {
	return &Cosigner{
		Deps: p, opened: make(chan struct{}), reading: make(chan struct{}, maxReaders), writing: make(chan struct{}, 1),
		feeds: []*ownLog{
			{kind: seal.Events, source: eventSource{p.EventLog, p.History}, lock: make(chan struct{}, 1)},
			{kind: seal.Reports, source: &reportSource{dir: p.Reports, months: p.Months}, lock: make(chan struct{}, 1)},
		},
		logs: map[seal.Name]*sealedLog{}, own: map[seal.Kind]*feedStatus{seal.Events: {}, seal.Reports: {}},
		watches: map[string]*watch{}, woken: make(chan struct{}), failing: map[string]*failure{},
	}
}

const (
	// retryBackoffFactor multiplies the poll interval after an error on this member's files.
	retryBackoffFactor = 8
	scrubInterval      = 24 * time.Hour
)

// Run seals and exchanges logs until ctx ends.
func (n *Cosigner) Run(ctx context.Context) {
	for n.trackFailure("open", n.open(ctx)) != nil {
		if !throttle.Sleep(ctx, retryBackoffFactor*n.Timing.PollInterval) {
			return
		}
	}
	close(n.opened)
	var work sync.WaitGroup
	defer func() {
		work.Wait()
		_ = n.save(context.Background()) // if this fails, the next daemon rediscovers the same state
	}()
	work.Go(func() {
		for throttle.Sleep(ctx, scrubInterval) {
			n.scrub(ctx)
		}
	})
	if n.Outside != nil {
		work.Go(func() { n.runExternalWitness(ctx) })
	}
	for rest := time.Duration(0); throttle.Sleep(ctx, rest); {
		var errs []error
		for _, o := range n.feeds {
			errs = append(errs, n.feed(ctx, o, false))
		}
		n.startWatches(ctx, &work)
		errs = append(errs, n.keepHeads(), n.flushEvents(ctx), n.save(ctx))
		if rest = n.Timing.PollInterval; ctx.Err() == nil && n.trackFailure("own", errors.Join(errs...)) != nil {
			rest *= retryBackoffFactor
		}
	}
}

func (n *Cosigner) open(ctx context.Context) (err error) {
	if n.key, err = OpenKey(n.KeyDir, n.Cluster, n.Member); err != nil {
		return err
	}
	if err := durable.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}
	if err := n.load(); err != nil {
		return err
	}
	entries, err := os.ReadDir(n.Dir)
	if err != nil {
		return fmt.Errorf("look for sealed logs: %w", err)
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasPrefix(e.Name(), asidePrefix) {
			continue
		}
		dir := filepath.Join(n.Dir, e.Name())
		b, err := loadSealedLog(ctx, dir)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && b.name.Cluster == n.Cluster: // otherwise it is from a cluster that the machine was in before
			n.mu.Lock()
			n.logs[b.name] = b
			n.mu.Unlock()
		case err == nil, errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errDamaged): // a crash occurred before its first head
		default: // including a bad block: the other members have the log
			if err := n.quarantine(dir, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// ready waits until the cosigner has loaded its files. With large logs that takes some seconds after startup.
func (n *Cosigner) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.Timing.LongPoll)
	defer cancel()
	select {
	case <-n.opened:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %s has not opened its sealed logs yet: try again, and check `pollux alarm list`", errdefs.ErrUnreachable, n.Member)
	}
}

// getOrCreate returns the log with the given name, which may have no head yet.
func (n *Cosigner) getOrCreate(name seal.Name, key seal.Key) *sealedLog {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.logs[name] == nil {
		n.logs[name] = newSealedLog(n.Dir, name, key)
	}
	return n.logs[name]
}

// find returns the log with the given name, or nil if there is none with a head.
func (n *Cosigner) find(name seal.Name) *sealedLog {
	n.mu.Lock()
	defer n.mu.Unlock()
	if b := n.logs[name]; b != nil && b.state() != nil {
		return b
	}
	return nil
}

func (n *Cosigner) holds(b *sealedLog) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.logs[b.name] == b
}

// sealedLogs returns all logs that have a head, sorted by name.
func (n *Cosigner) sealedLogs() []*sealedLog { return n.sealedLogsOf("") }

// sealedLogsOf is like sealedLogs for one member, or for all if member is "".
func (n *Cosigner) sealedLogsOf(member string) (all []*sealedLog) {
	n.mu.Lock()
	for _, b := range n.logs {
		if (member == "" || b.name.Member == member) && b.state() != nil {
			all = append(all, b)
		}
	}
	n.mu.Unlock()
	slices.SortFunc(all, func(a, b *sealedLog) int {
		x, y := a.name, b.name
		return cmp.Or(cmp.Compare(x.Member, y.Member), cmp.Compare(x.Key, y.Key), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Number, y.Number))
	})
	return all
}

// asidePrefix starts the name of a directory that Pollux no longer reads, but keeps for inspection.
const asidePrefix = "aside-"

func (n *Cosigner) quarantine(dir string, why error) error {
	to, err := durable.Unused(func(i int) string {
		return filepath.Join(n.Dir, fmt.Sprintf("%s%d.%s", asidePrefix, i, filepath.Base(dir)))
	})
	if err == nil {
		err = durable.Rename(dir, to)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("put a damaged copy aside: %w", err)
	}
	n.note(seal.CopyDamaged, map[string]any{"log": filepath.Base(dir), "reason": why.Error()})
	return nil
}

// discardIfDamaged drops a log if err wraps errDamaged. It is then rebuilt from this member's files or the other
// members' copies.
func (n *Cosigner) discardIfDamaged(err error, b *sealedLog) {
	if !errors.Is(err, errDamaged) {
		return
	}
	select {
	case b.appendLock <- struct{}{}:
		defer func() { <-b.appendLock }()
	default:
		return // it is being appended to; the next reader will find the damage
	}
	if n.holds(b) && n.quarantine(b.dir, err) == nil {
		b.discarded = true
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.logs, b.name)
	}
}

// scrub verifies all logs, so that a damaged one is fetched again while others still have it.
func (n *Cosigner) scrub(ctx context.Context) {
	for _, b := range n.sealedLogs() {
		n.discardIfDamaged(b.check(ctx), b)
	}
}

// keepHeads permanently stores each log's first cosigned head, and later ones periodically. They prove since when its
// records have been fixed.
func (n *Cosigner) keepHeads() error {
	for _, b := range n.sealedLogs() {
		h := b.state().cosignedHead
		if !h.IsCosigned() || h.Size == b.keptSize || time.Since(b.keptAt) < n.Timing.KeepInterval {
			continue
		}
		if err := b.keepHead(h); err != nil {
			n.discardIfDamaged(err, b)
			return fmt.Errorf("keep a head of %s: %w", b.name.Dir(), err)
		}
		b.keptSize, b.keptAt = h.Size, time.Now()
	}
	return nil
}

// wakeAll wakes all goroutines in await. The caller holds mu.
func (n *Cosigner) wakeAll() {
	close(n.woken)
	n.woken = make(chan struct{})
}

// await blocks until holds, which is rechecked on every new head, returns true. It returns false if ctx ends first.
func (n *Cosigner) await(ctx context.Context, holds func() bool) bool {
	for {
		n.mu.Lock()
		woken := n.woken
		n.mu.Unlock()
		if holds() {
			return true
		}
		select {
		case <-woken:
		case <-ctx.Done():
			return false
		}
	}
}
