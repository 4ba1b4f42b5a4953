package store

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// View keeps disks readable as of a point in time while they are written to (copy-before-write). Backups, snapshots,
// exports and drills each have one. Writes never wait for its reader, and never fail because of it.
type View struct {
	Disks []*DiskView

	ViewOptions
	s    *Store
	ctx  context.Context
	sync func() error // once, after which holes can be trusted (blockfile.NextData)
}

// ViewOptions are all required.
type ViewOptions struct {
	// Abort is called with the reason if the view can't be kept. It must cancel the view's context.
	Abort context.CancelCauseFunc
	// Memory is how many more bytes of old content may be kept in memory. The rest spills to files beside the disks.
	Memory *atomic.Int64
	// Reserve returns the space that these files must leave free on a file system of a size.
	Reserve func(totalBytes uint64) uint64
}

// DiskView is one disk of a View.
type DiskView struct {
	view *View
	disk *Disk
	size int64
	// needed limits a backup's view to the blocks that it reads, once and in ascending order. It is constant from the
	// point in time on. If it is nil, anything may be read.
	needed *cbt.Bitmap
	kept   atomic.Int64 // bytes saved so far

	mu          sync.Mutex
	closed      bool
	next        int64 // blocks before this one are no longer needed
	overwritten cbt.Bitmap
	saved       scratch
	buf         []byte
}

// NewView prepares a view of all disks, at their present sizes. It lasts until ctx ends. Begin or BeginNow must follow.
func (s *Store) NewView(ctx context.Context, o ViewOptions) *View {
	v := s.emptyView(ctx, o)
	for _, d := range s.Disks() {
		v.add(d, d.Size(), nil)
	}
	return v
}

func (s *Store) emptyView(ctx context.Context, o ViewOptions) *View {
	return &View{ViewOptions: o, s: s, ctx: ctx, sync: sync.OnceValue(func() error { return s.watch.Do(s.Record().Sync) })}
}

func (v *View) add(disk *Disk, size int64, needed *cbt.Bitmap) *DiskView {
	p := &DiskView{
		view: v, disk: disk, size: size, needed: needed, buf: make([]byte, cbt.BlockBytes),
		saved: scratch{limits: v.ViewOptions, dir: filepath.Dir(disk.Name()), blocks: map[int64]savedBlock{}},
	}
	v.Disks = append(v.Disks, p)
	context.AfterFunc(v.ctx, p.close) // the reader may hang for hours
	return p
}

// Begin sets the point in time on a replica: after the epochs that are committed until now. It returns at once. The view
// can be read when wait has returned.
func (v *View) Begin() (wait func() error) { return v.s.w.read(v.BeginNow) }

// BeginNow sets the point in time to now. A write in progress may still land, so there must be none, or the reader must
// repeat it, as a paused machine does with its requests in flight.
func (v *View) BeginNow() {
	for _, p := range v.Disks {
		p.mu.Lock()
		if !p.closed {
			p.disk.changeViews(func(all []*DiskView) []*DiskView { return append(all, p) })
		}
		p.mu.Unlock()
	}
}

// KeptBytes returns how much old content has been saved. It does not block.
func (v *View) KeptBytes() (n int64) {
	for _, p := range v.Disks {
		n += p.kept.Load()
	}
	return n
}

// Close ends the view before its context does.
func (v *View) Close() {
	for _, p := range v.Disks {
		p.close()
	}
}

func (p *DiskView) close() {
	p.mu.Lock()
	saved := p.saved
	p.closed, p.saved = true, scratch{}
	p.disk.changeViews(func(all []*DiskView) []*DiskView {
		return slices.DeleteFunc(all, func(o *DiskView) bool { return o == p })
	})
	p.mu.Unlock()
	saved.close() // may take a while
}

// activeViews returns the views that have begun.
func (d *Disk) activeViews() []*DiskView {
	if all := d.views.Load(); all != nil {
		return *all
	}
	return nil
}

func (d *Disk) changeViews(change func([]*DiskView) []*DiskView) {
	d.viewsMu.Lock()
	defer d.viewsMu.Unlock()
	d.views.Store(new(change(slices.Clone(d.activeViews()))))
}

// ended returns why writes are no longer preserved, or nil. The caller holds p.mu.
func (p *DiskView) ended() error {
	if err := context.Cause(p.view.ctx); err != nil || !p.closed {
		return err
	}
	return ErrClosed
}

// Size returns the disk's size in bytes when the view was created.
func (p *DiskView) Size() int64 { return p.size }

func (p *DiskView) length(block int64) int64 {
	return max(0, min(cbt.BlockBytes, p.size-block*cbt.BlockBytes))
}

// ReadAt reads within Size. It reads the disk first: what is not saved afterwards was not overwritten before.
func (p *DiskView) ReadAt(data []byte, offset int64) (int, error) {
	if _, err := readRange(p.disk, offset, data); err != nil {
		return 0, err
	}
	for rest := data; len(rest) > 0; {
		n := min(cbt.BlockBytes-offset%cbt.BlockBytes, int64(len(rest)))
		if _, err := p.overlay(rest[:n], offset); err != nil {
			return 0, err
		}
		rest, offset = rest[n:], offset+n
	}
	return len(data), nil
}

// overlay copies what is saved of a range within one block into data. A backup is then done with the block.
func (p *DiskView) overlay(data []byte, offset int64) (saved bool, err error) {
	block := offset / cbt.BlockBytes
	p.mu.Lock()
	b, saved := p.saved.blocks[block]
	files, err := p.saved.files, p.ended()
	if p.needed != nil {
		p.next = block + 1
	}
	p.mu.Unlock()
	if err != nil || !saved {
		return false, err
	}
	err = b.read(files, data, offset%cbt.BlockBytes) // without the lock, which writes need
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.needed != nil {
		p.saved.remove(block)
	}
	return true, cmp.Or(p.ended(), err)
}

// nextOverwritten returns the first such block in [from, end), or end.
func (p *DiskView) nextOverwritten(from, end int64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for block := range p.overwritten.Within(from, end) {
		return block
	}
	return end
}

// NextData returns the first offset, at or after offset, that may have had data. The result is invalid once the view
// has ended.
func (p *DiskView) NextData(offset int64) int64 {
	if p.view.sync() != nil {
		return offset
	}
	now := p.disk.NextData(offset)
	return max(offset, min(now, p.nextOverwritten(offset/cbt.BlockBytes, now/cbt.BlockBytes+1)*cbt.BlockBytes))
}

// Sums returns the checksums of a segment: the cached ones, corrected for the overwritten blocks. It enables the disk's
// tracking.
func (p *DiskView) Sums(segment int64, into *cbt.Sums, pace func()) error {
	if err := p.view.sync(); err != nil {
		return err
	}
	if err := p.disk.Sums(p.view.ctx, segment, into, pace); err != nil {
		return fmt.Errorf("compute the checksums of disk %d: %w", p.disk.number, err)
	}
	buf, end := make([]byte, cbt.BlockBytes), (segment+1)*cbt.SegmentBlocks
	for block := p.nextOverwritten(end-cbt.SegmentBlocks, end); block < end; block = p.nextOverwritten(block+1, end) {
		data := buf[:p.length(block)]
		if _, err := p.ReadAt(data, block*cbt.BlockBytes); err != nil {
			return err
		}
		*into.At(block) = cbt.SumOf(data)
		pace()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ended()
}
