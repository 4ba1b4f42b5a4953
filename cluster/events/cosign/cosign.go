// Package cosign sees to it that no member can rewrite its logs alone. Each member seals its own logs, keeps a copy of all others, and cosigns
// their heads. All members do the same, and none leads. In a large cluster only some keep copies and cosign, and the others ask just these.
//
// A member asks each other one for its heads, and the answer waits until there is a new one. It fetches the records that it lacks, checks them
// against the head, makes them durable, and cosigns. The owner finds the cosignature in the answer to its own question. Logs of members that are gone
// spread in the same way, so they outlast all machines that have seen them first.
//
// Invariants. Nobody waits for a cosigner: it only reads what others have made durable, and needs no majority. A head leaves only after its records are
// durable, so no crash makes a member contradict itself. A copy only grows. Troubles and Status touch no file.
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

// Pace are the times of a cosigner.
type Pace struct {
	Look    time.Duration // between two looks at this member's files
	Compare time.Duration // between two comparisons of them with all that is sealed, at least
	Rest    int64         // and so many times as long as the last one took
	Wait    time.Duration // of an answer for a new head
	Spread  time.Duration // between two questions for the logs of third members
	Keep    time.Duration // between two heads of a log that stay for good
	Silence time.Duration // after which a member that is there and shows no head is an alarm
	Alone   time.Duration // after which records that nobody else has are one
}

// Usual is the pace of a daemon.
var Usual = Pace{
	Look: 250 * time.Millisecond, Compare: 10 * time.Second, Rest: 200,
	Wait: 20 * time.Second, Spread: time.Minute, Keep: time.Hour, Silence: 5 * time.Minute, Alone: time.Hour,
}

// Other is another member whose version seals logs.
type Other struct {
	Name  string
	Alive bool
}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Cluster, Member string
	Dir             string // of the sealed logs
	KeyDir          string
	Log             *zap.Logger
	Pace            Pace
	// EventLog is the path of this member's event log, which Events writes and History reads.
	EventLog string
	Events   *audit.Log
	History  *audit.History
	// Reports is the directory of this member's record of guests, which keeps the files of so many Months.
	Reports string
	Months  int
	// Outside is a witness outside the cluster; nil: there is none.
	Outside *Outside
	Others  func() []Other
	// Overseers are the members that keep copies of all logs. It is nil, or returns nil, where all do.
	Overseers func() []string
	Ask       func(ctx context.Context, member, what string, in, out any) error
}

// Cosigner is that of one member.
type Cosigner struct {
	Deps
	feeds   []*own
	key     *seal.Signer  // set before opened is closed
	opened  chan struct{} // closed once key, books and memory are read
	reading chan struct{} // tokens for answers that read files: a disk that hangs takes no more goroutines than these
	writing chan struct{} // one token, for the file of memory

	mu      sync.Mutex // never held while waiting for a disk or a member
	books   map[seal.Name]*sealedLog
	own     map[seal.Kind]*feeding
	counts  []seal.Count // this member's
	memory  memory
	dirty   bool // memory is not saved
	watches map[string]*watch
	woken   chan struct{}       // closed and replaced when a head is new
	failing map[string]*failure // by what fails
	alone   time.Duration       // for how long the same records of this member have been with nobody else
	aloneAt int64               // how many were cosigned then
	ticked  time.Time
}

// readersMax is how many answers read files at once.
const readersMax = 4

// New makes a cosigner that has not touched a file yet.
func New(p Deps) *Cosigner {
	return &Cosigner{
		Deps: p, opened: make(chan struct{}), reading: make(chan struct{}, readersMax), writing: make(chan struct{}, 1),
		feeds: []*own{
			{kind: seal.Events, source: eventSource{p.EventLog, p.History}, turn: make(chan struct{}, 1)},
			{kind: seal.Reports, source: &reportSource{dir: p.Reports, months: p.Months}, turn: make(chan struct{}, 1)},
		},
		books: map[seal.Name]*sealedLog{}, own: map[seal.Kind]*feeding{seal.Events: {}, seal.Reports: {}},
		watches: map[string]*watch{}, woken: make(chan struct{}), failing: map[string]*failure{},
	}
}

const (
	// retryRest is how many looks are left out after this member's files have failed.
	retryRest  = 8
	scrubEvery = 24 * time.Hour
)

// Run seals and exchanges logs until ctx ends.
func (n *Cosigner) Run(ctx context.Context) {
	for n.tell("open", n.open(ctx)) != nil {
		if !throttle.Sleep(ctx, retryRest*n.Pace.Look) {
			return
		}
	}
	close(n.opened)
	var work sync.WaitGroup
	defer func() {
		work.Wait()
		_ = n.save(context.Background()) // if that fails, the next daemon finds the same again
	}()
	work.Go(func() {
		for throttle.Sleep(ctx, scrubEvery) {
			n.scrub(ctx)
		}
	})
	if n.Outside != nil {
		work.Go(func() { n.showOutside(ctx) })
	}
	for rest := time.Duration(0); throttle.Sleep(ctx, rest); {
		var errs []error
		for _, o := range n.feeds {
			errs = append(errs, n.feed(ctx, o, false))
		}
		n.startWatches(ctx, &work)
		errs = append(errs, n.keepHeads(), n.record(ctx), n.save(ctx))
		if rest = n.Pace.Look; ctx.Err() == nil && n.tell("own", errors.Join(errs...)) != nil {
			rest *= retryRest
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
		b, err := loadBook(ctx, dir)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && b.name.Cluster == n.Cluster: // else the machine was in another cluster before
			n.mu.Lock()
			n.books[b.name] = b
			n.mu.Unlock()
		case err == nil, errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errDamaged): // a crash came before its first head
		default: // also for a bad block: the others have the log
			if err := n.putAside(dir, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// ready waits until the cosigner has read its files. With large logs that takes some seconds after the daemon's start.
func (n *Cosigner) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.Pace.Wait)
	defer cancel()
	select {
	case <-n.opened:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %s has not opened its sealed logs yet: try again, and check `pollux alarm list`", errdefs.ErrUnreachable, n.Member)
	}
}

// book is the one of a name, which may have no head yet.
func (n *Cosigner) book(name seal.Name, key seal.Key) *sealedLog {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.books[name] == nil {
		n.books[name] = newBook(n.Dir, name, key)
	}
	return n.books[name]
}

// find is the book of a name; nil: there is none with a head.
func (n *Cosigner) find(name seal.Name) *sealedLog {
	n.mu.Lock()
	defer n.mu.Unlock()
	if b := n.books[name]; b != nil && b.state() != nil {
		return b
	}
	return nil
}

func (n *Cosigner) holds(b *sealedLog) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.books[b.name] == b
}

// sealedLogs are all books with a head, in the order of their names.
func (n *Cosigner) sealedLogs() []*sealedLog { return n.sealedLogsOf("") }

// sealedLogsOf are those of one member; "": of all.
func (n *Cosigner) sealedLogsOf(member string) (all []*sealedLog) {
	n.mu.Lock()
	for _, b := range n.books {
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

// asidePrefix begins the name of a directory that Pollux does not read any more. Somebody may want to look into it.
const asidePrefix = "aside-"

func (n *Cosigner) putAside(dir string, why error) error {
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

// discardIf forgets a book if an error says that its files are damaged. It is made again from this member's files, or from the others' copies.
func (n *Cosigner) discardIf(err error, b *sealedLog) {
	if !errors.Is(err, errDamaged) {
		return
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	default:
		return // it grows just now; the next reader finds the same
	}
	if n.holds(b) && n.putAside(b.dir, err) == nil {
		b.discarded = true
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.books, b.name)
	}
}

// scrub reads all books again. One that is damaged is fetched anew while others still have it.
func (n *Cosigner) scrub(ctx context.Context) {
	for _, b := range n.sealedLogs() {
		n.discardIf(b.check(ctx), b)
	}
}

// keepHeads keeps the first cosigned head of each log, and later ones from time to time. They show since when its records are fixed.
func (n *Cosigner) keepHeads() error {
	for _, b := range n.sealedLogs() {
		h := b.state().seen
		if !h.IsCosigned() || h.Size == b.keptSize || time.Since(b.keptAt) < n.Pace.Keep {
			continue
		}
		if err := b.keep(h); err != nil {
			n.discardIf(err, b)
			return fmt.Errorf("keep a head of %s: %w", b.name.Dir(), err)
		}
		b.keptSize, b.keptAt = h.Size, time.Now()
	}
	return nil
}

// wakeAll has waiting answers look again; mu is held.
func (n *Cosigner) wakeAll() {
	close(n.woken)
	n.woken = make(chan struct{})
}

// await waits until something holds that changes with heads. It reports false if ctx ends before.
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
