package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/site"
)

// upload sends what the site lacks of a backup, until it has everything or reports that it is busy.
func (l *client) upload(ctx context.Context, task *operations.Task, from images, b *backupplan.Backup, p backupstore.Manifest, offered Answer) error {
	var done, all int64
	have := offered.Have
	for k, i := range p.Images {
		if len(have) != len(p.Images) || have[k] < 0 || have[k] > i.Bytes {
			return errors.New("the other site requests data that the backup does not contain")
		}
		done, all = done+have[k], all+i.Bytes
	}
	var lastReport time.Time
	for k, i := range p.Images {
		next, limit := l.rawSender(from, p, i), func() int { return int(min(cmp.Or(l.rate()/chunksPerSecond, MaxChunkBytes), MaxChunkBytes)) }
		if offered.Seeded {
			next = l.deltaSender(from, p, i)
		} else if offered.Parallel {
			pipe := &pipeline{client: l}
			defer pipe.requests.Wait()
			next, limit = pipe.sender(from, p, i), l.chunk
		}
		for at := have[k]; at < i.Bytes; {
			if !l.mine(p.Guest, b) {
				return errNotMine
			}
			if err := l.checkEncrypts(offered); err != nil {
				return err
			}
			a, err := next(ctx, at, limit())
			if err != nil || a.Busy {
				return err
			}
			at, done = at+a.Made, done+a.Made
			task.Progress(done, all, fmt.Sprintf("sending backup %d of %s", p.Number, p.Guest))
			if time.Since(lastReport) > progressInterval {
				// Without a quorum the progress is not published, but the transfer continues.
				_ = l.update(ctx, l.to, p.Guest, func(r *site.Record) { r.Sending, r.Bytes, r.OfBytes, r.Error = b, done, all, "" })
				lastReport = time.Now()
			}
		}
	}
	return nil
}

// chunkSender sends up to limit bytes of an image, of which the site has at. Made in the answer is how many more it
// then has.
type chunkSender func(ctx context.Context, at int64, limit int) (Answer, error)

func readChunk(from images, p backupstore.Manifest, i backupstore.ManifestImage, at int64, limit int) (path string, data []byte, err error) {
	data = make([]byte, min(int64(limit), i.Bytes-at))
	if err = from.Read(i, data, at); err != nil && !backupstore.IsUnreadable(err) {
		err = fmt.Errorf("%s: %w: %w", p.File(i), errGone, err)
	}
	return fmt.Sprintf("bytes/%s/%s/%d", p.Guest, i.Sum, at), data, err
}

// pipeline sends the chunks of one image in parallel requests, which the receiver puts in order.
type pipeline struct {
	*client
	requests sync.WaitGroup
	// After a request that has failed or was not accepted, nothing more is sent.
	busy   atomic.Bool
	failed atomic.Pointer[error]
}

// sender returns a chunkSender that waits for responses only after the last chunk, or after a failure.
func (l *pipeline) sender(from images, p backupstore.Manifest, i backupstore.ManifestImage) chunkSender {
	return func(ctx context.Context, at int64, limit int) (Answer, error) {
		path, data, err := readChunk(from, p, i, at, limit)
		if err == nil {
			l.pace(ctx, len(data))
			err = acquire(ctx, l.slots)
		}
		if err != nil {
			return Answer{}, err
		}
		l.requests.Go(func() {
			defer func() { <-l.slots }()
			if a, err := l.postData(ctx, path, data); err != nil {
				l.failed.CompareAndSwap(nil, &err)
			} else if a.Busy {
				l.busy.Store(true)
			}
		})
		if at+int64(len(data)) == i.Bytes || l.busy.Load() || l.failed.Load() != nil {
			l.requests.Wait()
		}
		if failed := l.failed.Load(); failed != nil {
			return Answer{}, *failed
		}
		return Answer{Busy: l.busy.Load(), Made: int64(len(data))}, nil
	}
}

// rawSender sends all of an image in sequential requests, as a receiver with version 0.5.0 needs.
func (l *client) rawSender(from images, p backupstore.Manifest, i backupstore.ManifestImage) chunkSender {
	return func(ctx context.Context, at int64, limit int) (Answer, error) {
		path, data, err := readChunk(from, p, i, at, limit)
		if err != nil {
			return Answer{}, err
		}
		a, err := l.ask(ctx, path, data)
		a.Made = int64(len(data))
		return a, err
	}
}

// deltaSender sends only the clusters of an image that the site does not already have.
func (l *client) deltaSender(from images, p backupstore.Manifest, i backupstore.ManifestImage) chunkSender {
	var encoder *backupstore.DeltaEncoder
	return func(ctx context.Context, at int64, limit int) (a Answer, err error) {
		if encoder == nil {
			encoder, err = from.NewDeltaEncoder(i, at)
		}
		var r backupstore.Delta
		if err == nil {
			r, err = encoder.Next(min(limit, MaxChunkBytes-backupstore.DeltaHeaderBytes))
		}
		if backupstore.IsUnreadable(err) {
			return a, err
		} else if err != nil {
			return a, fmt.Errorf("%w: %w", errGone, err)
		}
		if a, err = l.ask(ctx, fmt.Sprintf("sums/%s/%s/%d", p.Guest, i.Sum, at), r.Encode()); err != nil || a.Busy {
			return a, err
		}
		return a, encoder.Advance(r, a.Made, a.Lacks)
	}
}
