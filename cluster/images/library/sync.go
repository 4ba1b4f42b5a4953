package library

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	syncInterval = 500 * time.Millisecond
	retryAfter   = 5 * time.Second
	// maxFetches limits the parallel copies that guests need. A spare copy starts only when no other runs.
	maxFetches = 4
)

// fetch is the state of an image that this host wants and lacks. Library.mu guards it.
type fetch struct {
	cancel   context.CancelFunc // nil: no attempt is running
	attempts int
	done     int64
	failure  string
	ended    time.Time // of the last attempt
}

// reason is an error's text inside another message.
func reason(err error) string {
	return strings.TrimPrefix(err.Error(), errdefs.ErrRefused.Error()+": ")
}

// Run keeps this host's files in line with the document store until ctx ends.
func (l *Library) Run(ctx context.Context) {
	go l.removeAbandoned()
	go l.register(ctx) // separately, because it waits for a quorum
	go l.verifySuspects(ctx)
	for last, more := "", true; more; more = throttle.Sleep(ctx, syncInterval) {
		if err := l.sync(ctx); err != nil && err.Error() != last {
			last = err.Error()
			l.deps.Log.Warn("synchronize the image library", zap.Error(err))
		}
	}
}

func (l *Library) sync(ctx context.Context) error {
	all := l.all() // before the scan: an upload is stored first, and listed then
	present, err := l.scan()
	if !l.deps.Node.Current() { // the document store may be long outdated
		return err
	}
	l.startFetches(ctx, all, present)
	for sum, size := range present {
		// The size reveals a truncated file, which is fetched again.
		listed := func(i images.Image) bool { return i.SHA256 == sum && i.SizeBytes == size }
		if !slices.ContainsFunc(all, listed) {
			err = errors.Join(err, l.store.Sweep(sum, func() bool { return slices.ContainsFunc(l.all(), listed) }))
		}
	}
	return err
}

// scan lists the files that this host has.
func (l *Library) scan() (map[string]int64, error) {
	l.scanning.Lock()
	defer l.scanning.Unlock()
	present, err := l.store.List()
	l.mu.Lock()
	before := l.present
	l.present = present
	l.mu.Unlock()
	if !maps.Equal(before, present) {
		l.notify()
	}
	return present, err
}

// notify wakes the guests with a library image.
func (l *Library) notify() {
	for a := range l.deps.Node.GuestsOf(l.deps.Config.Name) {
		if len(images.InDrives(a.Spec.CDROM)) > 0 {
			l.deps.Changed(a.Guest)
		}
	}
}

// startFetches starts the copies that are due, and cancels those that are no longer wanted.
func (l *Library) startFetches(ctx context.Context, all []images.Image, present map[string]int64) {
	needed := map[string]bool{}
	for a := range l.deps.Node.GuestsOf(l.deps.Config.Name) {
		for _, name := range images.InDrives(a.Spec.CDROM) {
			needed[name] = true
		}
	}
	var missing []images.Image
	for _, i := range all {
		if present[i.SHA256] != i.SizeBytes && (needed[i.Name] || slices.Contains(i.Spares(l.hosts(), l.alive), l.deps.Config.Name)) {
			missing = append(missing, i)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	running := 0
	for sum, f := range l.fetches {
		wanted := slices.ContainsFunc(missing, func(i images.Image) bool { return i.SHA256 == sum })
		switch {
		case f.cancel != nil && wanted:
			running++
		case f.cancel != nil:
			f.cancel()
		case !wanted:
			delete(l.fetches, sum)
		}
	}
	for _, i := range missing {
		f := l.fetches[i.SHA256]
		if f == nil {
			f = &fetch{}
			l.fetches[i.SHA256] = f
		}
		if f.cancel == nil && time.Since(f.ended) > retryAfter && (running == 0 || needed[i.Name] && running < maxFetches) {
			var attempt context.Context
			attempt, f.cancel = context.WithCancel(ctx)
			running++
			go l.attempt(attempt, i, f)
		}
	}
}

func (l *Library) attempt(ctx context.Context, i images.Image, f *fetch) {
	err := l.download(ctx, i, f)
	if err != nil && ctx.Err() == nil && f.attempts == 0 {
		l.deps.Log.Warn("copy an image to this host; retrying", zap.String("image", i.Name), zap.Error(err))
	}
	_, _ = l.scan() // sync reports its errors
	l.mu.Lock()
	// The pause also keeps an older scan from starting another attempt after a successful one.
	if f.attempts, f.ended = f.attempts+1, time.Now(); err != nil && ctx.Err() == nil {
		f.failure, f.done = reason(err), 0
	}
	f.cancel()
	f.cancel = nil
	l.mu.Unlock()
	l.notify()
}

// register keeps this host in the list of each image that it has, and out of the others.
func (l *Library) register(ctx context.Context) {
	self := l.deps.Config.Name
	for throttle.Sleep(ctx, syncInterval) {
		documents := l.deps.Node.Documents(images.DocumentKind)
		if len(documents) == 0 || !l.deps.Node.Current() {
			continue
		}
		present, err := l.scan() // after the documents, as in sync
		if err != nil {
			continue
		}
		for _, d := range documents {
			if i, ok := decode(d); ok && (present[i.SHA256] == i.SizeBytes) != slices.Contains(i.Hosts, self) {
				l.post(ctx, d, i, present[i.SHA256] == i.SizeBytes)
			}
		}
	}
}

func (l *Library) post(ctx context.Context, d docstore.Document, i images.Image, has bool) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	hosts := l.hosts()
	i.Hosts = slices.DeleteFunc(i.Hosts, func(h string) bool { return h == l.deps.Config.Name || !slices.Contains(hosts, h) })
	if has {
		i.Hosts = append(i.Hosts, l.deps.Config.Name)
	}
	slices.Sort(i.Hosts)
	if err := l.deps.Node.Post(ctx, d, i, ""); err != nil {
		l.deps.Log.Debug("update the hosts of an image; retrying", zap.String("image", i.Name), zap.Error(err))
	}
}

// verifySuspects reads the files of which another host got a bad copy. A damaged one is deleted, and fetched again.
func (l *Library) verifySuspects(ctx context.Context) {
	for throttle.Sleep(ctx, syncInterval) {
		l.mu.Lock()
		suspect := l.suspect
		l.suspect = map[string]bool{}
		l.mu.Unlock()
		for sum := range suspect {
			if err := l.store.Verify(ctx, sum); err != nil && ctx.Err() == nil {
				l.deps.Log.Error("this host's copy of an image is damaged", zap.Error(err))
			}
		}
	}
}
