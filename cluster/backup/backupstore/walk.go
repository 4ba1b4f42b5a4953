package backupstore

import (
	"context"
	"runtime"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/internal/cpuyield"
)

const (
	// walkBytes is how much Walk reads at once, and readAhead how many such reads each reader may be ahead.
	walkBytes = 16 * ClusterBytes
	readAhead = 2
	// Readers also wait for the storage, so there are at least minReaders.
	minReaders, maxReaders = 8, 64
)

var walkBuffers = sync.Pool{New: func() any { return new([walkBytes]byte) }}

// pendingRead is a read that Walk has queued.
type pendingRead struct {
	offset int64
	data   []byte
	done   chan error
}

// Walk calls to for each nonzero cluster of a disk, in order, and progress with the offset reached. Both run on the
// calling goroutine, while others read, decrypt and verify.
func Walk(ctx context.Context, s Source, to func(data []byte, off int64) error, progress func(at int64)) error {
	readers := min(max(runtime.GOMAXPROCS(0), minReaders), maxReaders)
	if _, isRaw := s.(Raw); isRaw { // there is nothing to compute
		readers = 1
	}
	ctx, cancel := context.WithCancelCause(ctx)
	ordered, unread := make(chan pendingRead, readers*readAhead), make(chan pendingRead, readers*readAhead)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(nil)
	running.Go(func() {
		defer close(ordered)
		defer close(unread)
		if err := queueReads(ctx, s, ordered, unread); err != nil {
			cancel(err)
		}
	})
	for range readers {
		running.Go(func() { runReads(ctx, s, unread) })
	}
	giveWay, done := cpuyield.Begin()
	defer done()
	for r := range ordered {
		if err := <-r.done; err != nil {
			return err
		}
		for data := range slices.Chunk(r.data, ClusterBytes) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if string(data) != string(zeros[:len(data)]) {
				if err := to(data, r.offset); err != nil {
					return err
				}
			}
			r.offset += int64(len(data))
			giveWay()
		}
		progress(r.offset)
		walkBuffers.Put((*[walkBytes]byte)(r.data[:walkBytes]))
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	progress(s.Size())
	return nil
}

func queueReads(ctx context.Context, s Source, ordered, unread chan<- pendingRead) error {
	return forEachExtent(ctx, s, func(at, end int64) error {
		for ; at < end; at += walkBytes {
			r := pendingRead{at, walkBuffers.Get().(*[walkBytes]byte)[:min(walkBytes, end-at)], make(chan error, 1)}
			select {
			case ordered <- r:
				unread <- r
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	})
}

func runReads(ctx context.Context, s Source, unread <-chan pendingRead) {
	giveWay, done := cpuyield.Begin()
	defer done()
	for r := range unread {
		err := context.Cause(ctx)
		if err == nil {
			_, err = s.ReadAt(r.data, r.offset)
		}
		r.done <- err
		giveWay()
	}
}
