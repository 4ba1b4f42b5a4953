package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/base/cbt"
)

const (
	// preserveTime limits how long one write waits for its old content to be saved. It is well below DefaultHangLimit.
	preserveTime = 10 * time.Second
	// discardStall limits how long a replica's journal waits while discarded blocks are saved. A guest can discard in a
	// second what takes an hour to copy, in requests that each stay below preserveTime.
	discardStall = 2 * time.Second
	// pauseBlocks is how many blocks a replica saves before it journals the epochs that have arrived.
	pauseBlocks = 64
	// failoverGrace is how long old content is still saved once a failover waits for the disks.
	failoverGrace = 50 * time.Millisecond
	// memorySlots is how many blocks of a disk are saved in memory. They let a backup succeed on a full file system.
	memorySlots = 512
)

var (
	errPreserveTime = fmt.Errorf("the guest has discarded more data at once than can be saved in %v: run the backup again", preserveTime)
	errDiscardStall = errors.New("the guest discards data faster than it can be saved: run the backup again when fstrim has finished")
	errFailover     = errors.New("the guest is failing over to this host, which takes priority: run the backup again")
)

// pointInTime keeps the blocks that a backup has yet to read as they were when it began (copy-before-write). Writes
// never wait for the backup's target, and never fail because of it: any error aborts the backup.
type pointInTime struct {
	s     *Store
	disk  *Disk
	size  int64
	ctx   context.Context
	abort context.CancelCauseFunc

	mu      sync.Mutex
	needed  *cbt.Bitmap   // constant from the point in time on
	next    int64         // blocks before this one have been read
	saved   map[int64]int // the slot of each block
	scratch scratch
	buf     []byte
}

// beforeWrite saves the needed blocks of a range. saved, if not nil, is called after each. p may be nil.
func (p *pointInTime) beforeWrite(offset, n int64, saved func() error) {
	if p == nil {
		return
	}
	began := time.Now()
	for block := range p.needed.Within(cbt.Blocks(offset, n)) {
		copied, err := p.preserve(block)
		switch {
		case err != nil:
		case !copied:
			continue
		case p.s.failoverWaits():
			err = errFailover
		case time.Since(began) > preserveTime:
			err = errPreserveTime
		case saved != nil:
			err = saved()
		}
		if err != nil {
			p.abort(err)
			return
		}
	}
}

// preserve is beforeWrite on a replica. Here, unlike in the write itself, later epochs can be journalled meanwhile.
func (w *worker) preserve(p *pointInTime, write *checkpoint.DiskWrite) {
	if p == nil {
		return
	}
	last := time.Now()
	p.beforeWrite(write.Offset, write.Len(), func() (err error) {
		if write.Zeros > 0 {
			w.suspendWindow()
		}
		if write.Zeros > 0 && (w.hungry.Load() || !w.interleave || len(w.later) > 0) { // pause can't help
			if w.stalled += time.Since(last); w.stalled > discardStall {
				return errDiscardStall
			}
		}
		if w.preserved++; w.preserved%pauseBlocks == 0 {
			err = w.pause()
		}
		last = time.Now()
		return err
	})
}

func (p *pointInTime) preserve(block int64) (copied bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, saved := p.saved[block]; saved || block < p.next || p.ctx.Err() != nil {
		return false, p.ctx.Err()
	}
	data := p.buf[:p.length(block)]
	if _, err := p.s.watch.File(p.disk).ReadAt(data, block*cbt.BlockBytes); err != nil {
		return false, fmt.Errorf("read disk %d at byte %d: %w", p.disk.number, block*cbt.BlockBytes, err)
	}
	return true, p.s.watch.Do(func() error { return p.save(block, data) })
}

func (p *pointInTime) length(block int64) int64 {
	return min(cbt.BlockBytes, p.size-block*cbt.BlockBytes)
}

// save sets the content of a block; p.mu is held.
func (p *pointInTime) save(block int64, data []byte) (err error) {
	if p.ctx.Err() != nil { // it may be closed
		return context.Cause(p.ctx)
	}
	if p.saved[block], err = p.scratch.put(data); err != nil {
		err = fmt.Errorf("save the blocks that the guest overwrites during the backup (free up disk space in %s, or use faster backup storage): %w", p.scratch.dir, err)
		p.abort(err) // before ReadAt sees the slot
	}
	return err
}

// rewind takes blocks from a slightly earlier view of the disk.
func (p *pointInTime) rewind(blocks *cbt.Bitmap, f Frozen) error {
	buf := make([]byte, cbt.BlockBytes)
	for block := range blocks.All() {
		data := buf[:p.length(block)]
		if err := f.ReadDisk(p.disk.number, data, block*cbt.BlockBytes); err != nil {
			return err
		}
		p.mu.Lock()
		err := p.save(block, data)
		p.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// ReadAt reads whole blocks, in ascending order. A block that is not saved after the read was not written before it.
func (p *pointInTime) ReadAt(data []byte, offset int64) (int, error) {
	if n, err := p.disk.ReadAt(data, offset); n < len(data) {
		return 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil { // writes have not been preserved since
		return 0, context.Cause(p.ctx)
	}
	p.next = offset / cbt.BlockBytes
	for block := range slices.Chunk(data, cbt.BlockBytes) {
		if slot, saved := p.saved[p.next]; saved {
			if err := p.scratch.take(slot, block); err != nil {
				return 0, err
			}
			delete(p.saved, p.next)
		}
		p.next++
	}
	return len(data), nil
}

// close frees the saved blocks. p.ctx has ended, or all blocks have been read.
func (p *pointInTime) close() {
	p.disk.backup.CompareAndSwap(p, nil)
	p.mu.Lock()
	file := p.scratch.file
	p.scratch = scratch{}
	p.mu.Unlock()
	if file != nil {
		file.Close() // may take a while
	}
}

// failoverWaits reports whether a failover has waited for the disks for too long. A promotion that was
// refused stops counting after preserveTime.
func (s *Store) failoverWaits() bool {
	since := s.promoting.Load()
	return since != nil && time.Since(*since) > failoverGrace && time.Since(*since) < preserveTime
}
