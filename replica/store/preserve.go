package store

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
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
	// memorySlots is how many blocks per disk a backup saves in memory. They let it succeed on a full file system.
	memorySlots = 512
)

var (
	errPreserveTime = fmt.Errorf("the guest has discarded more data at once than can be saved in %v: try again", preserveTime)
	errDiscardStall = errors.New("the guest discards data faster than it can be saved: try again when fstrim has finished")
	errFailover     = errors.New("the guest is failing over to this host, which takes priority: try again")
)

// beforeWrite saves what the view needs of a range. saved, if not nil, is called after each block.
func (p *DiskView) beforeWrite(offset, n int64, zero bool, saved func() error) {
	began := time.Now()
	for block := range p.affected(offset, n, zero) {
		if p.view.ctx.Err() != nil {
			return
		}
		copied, err := p.preserve(block, offset, n)
		switch {
		case err != nil:
		case !copied:
			continue
		case p.view.s.failoverWaits():
			err = errFailover
		case time.Since(began) > preserveTime:
			err = errPreserveTime
		case saved != nil:
			err = saved()
		}
		if err != nil {
			p.view.Abort(err)
			return
		}
	}
}

// affected yields the blocks in which a write may change what the view needs. A discard may cover terabytes of holes.
func (p *DiskView) affected(offset, n int64, zero bool) iter.Seq[int64] {
	first, end := cbt.Blocks(offset, n)
	if p.needed != nil {
		return p.needed.Within(first, end)
	}
	return func(yield func(int64) bool) {
		skipHoles := zero && n > cbt.BlockBytes && p.view.ctx.Err() == nil && p.view.sync() == nil
		for block := first; block < end; block++ {
			if skipHoles {
				block = p.disk.NextData(block*cbt.BlockBytes) / cbt.BlockBytes
			}
			if block >= end || !yield(block) {
				return
			}
		}
	}
}

// preserveAll saves what the views need before writes are applied.
func (w *worker) preserveAll(writes []checkpoint.DiskWrite) {
	for i := range writes {
		if d := openDisk(w.disks, int(writes[i].Disk)); d != nil {
			for _, p := range d.activeViews() {
				w.preserve(p, &writes[i])
			}
		}
	}
}

// preserve is beforeWrite on a replica. Here, unlike in the write itself, later epochs can be journalled meanwhile.
func (w *worker) preserve(p *DiskView, write *checkpoint.DiskWrite) {
	last := time.Now()
	p.beforeWrite(write.Offset, write.Len(), write.Zeros > 0, func() (err error) {
		if write.Zeros > 0 {
			w.suspendWindow()
		}
		if write.Zeros > 0 && (w.reserveWaits.Load() || !w.interleave || len(w.later) > 0) { // pause can't help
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

// preserve saves the pages of a block that a write touches first. For a backup it saves the whole block.
func (p *DiskView) preserve(block, offset, n int64) (copied bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if block < p.next || p.ended() != nil {
		return false, nil
	}
	p.overwritten.Add(block, block+1)
	start, from, to := block*cbt.BlockBytes, int64(0), p.length(block)
	if p.needed == nil {
		from, to = max(from, (offset-start)&^(page-1)), min(to, (offset+n-start+page-1)&^(page-1))
	}
	for from < to && err == nil {
		where, end := p.saved.blocks[block].run(from, to)
		if where == notSaved {
			watch, data := &p.view.s.watch, p.buf[from:end]
			if _, err := watch.File(p.disk).ReadAt(data, start+from); err != nil {
				return false, fmt.Errorf("read disk %d at byte %d: %w", p.disk.number, start+from, err)
			}
			copied, err = true, watch.Do(func() error { return p.save(block, data, from) })
		}
		from = end
	}
	return copied, err
}

// save is scratch.put. The caller holds p.mu.
func (p *DiskView) save(block int64, data []byte, at int64) error {
	if err := p.ended(); err != nil {
		return err
	}
	if err := p.saved.put(block, data, at); err != nil {
		err = fmt.Errorf("save the blocks that the guest overwrites meanwhile (free up disk space in %s, or use faster backup storage): %w", p.saved.dir, err)
		p.view.Abort(err) // before another write uses the scratch
		return err
	}
	p.kept.Add(int64(len(data)))
	return nil
}

// rewind takes blocks from a slightly earlier view of the disk.
func (p *DiskView) rewind(blocks *cbt.Bitmap, f Frozen) error {
	buf := make([]byte, cbt.BlockBytes)
	for block := range blocks.All() {
		data := buf[:p.length(block)]
		if err := f.ReadDisk(p.disk.number, data, block*cbt.BlockBytes); err != nil {
			return err
		}
		p.mu.Lock()
		p.saved.remove(block)
		err := p.save(block, data, 0)
		p.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// failoverWaits reports whether a failover has waited for the disks for too long. A promotion that was
// refused stops counting after preserveTime.
func (s *Store) failoverWaits() bool {
	since := s.promoting.Load()
	return since != nil && time.Since(*since) > failoverGrace && time.Since(*since) < preserveTime
}
