package standby

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	maxDisks     = 64
	maxDiskBytes = 1 << 46
)

// keepOverlayBytes is the size from which an interrupted update is continued. That needs a comparison of all checksums,
// so a smaller one is sent again.
var keepOverlayBytes uint64 = 256 << 20

var diskName = regexp.MustCompile(`^[a-z][a-z0-9]{0,15}$`)

// Update describes an update to Begin.
type Update struct {
	ID    string
	Disks []Disk
	// Create makes an empty file for a disk.
	Create func(path string, d Disk) error
	// Seed returns one for a disk that has no standby yet, or nil.
	Seed func(d Disk) Seed
}

// Seed opens a local disk that may have much in common with a standby's. Its content is not trusted.
type Seed func() (disk backupstore.Source, release func() error, err error)

// FileSeed returns a Seed for a raw file or a block device, or nil if it does not exist.
func FileSeed(path string) Seed {
	if _, err := os.Stat(path); err != nil {
		return nil
	}
	return func() (backupstore.Source, func() error, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, err
		}
		size, _ := f.Seek(0, io.SeekEnd) // 0 after an error
		return backupstore.Raw{File: f, Bytes: size}, f.Close, nil
	}
}

// Begun tells the sender what the standby has.
type Begun struct {
	// Base is the ID of the update whose content it has, or "" if the sender must compare checksums.
	Base string `json:"base,omitempty"`
	// Empty is true for each disk of which it has nothing.
	Empty []bool `json:"empty,omitempty"`
}

// IsEmpty reports whether the standby has nothing of a disk.
func (b Begun) IsEmpty(disk int) bool { return disk < len(b.Empty) && b.Empty[disk] }

// update is an update in progress.
type update struct {
	id       string
	overlays []*overlay
}

func (u Update) check() error {
	if len(u.Disks) == 0 || len(u.Disks) > maxDisks {
		return fmt.Errorf("a standby has 1 to %d disks, not %d", maxDisks, len(u.Disks))
	}
	for i, d := range u.Disks {
		repeated := slices.ContainsFunc(u.Disks[:i], func(o Disk) bool { return o.Name == d.Name })
		if !diskName.MatchString(d.Name) || d.Name == "state" || repeated || d.Bytes <= 0 || d.Bytes > maxDiskBytes {
			return fmt.Errorf("disk %d of the update has an invalid name or size", i)
		}
	}
	return nil
}

// Begin starts an update, and ends an earlier one.
func (g *Guest) Begin(u Update) (b Begun, err error) {
	if err := u.check(); err != nil {
		return b, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.taken {
		return b, ErrTaken
	}
	g.endUpdate()
	if err := g.settle(); err != nil && !errors.Is(err, ErrEmpty) {
		return b, err
	}
	point, _ := g.Point()
	if err := cmp.Or(durable.MkdirAll(g.dir, 0o700), g.removeOthers(slices.Concat(u.Disks, point.Disks))); err != nil {
		return b, err
	}
	g.update, b.Base = &update{id: u.ID}, point.ID
	for _, d := range u.Disks {
		o, err := g.openOverlay(u, d, point)
		if err != nil {
			g.endUpdate()
			return Begun{}, fmt.Errorf("prepare the standby of %s: %w", d.Name, err)
		}
		g.update.overlays, b.Empty = append(g.update.overlays, o), append(b.Empty, o.replaces() && !o.resumed && o.seed == nil)
		if o.replaces() || o.resumed {
			b.Base = ""
		}
	}
	return b, nil
}

func (g *Guest) openOverlay(u Update, d Disk, point Point) (_ *overlay, err error) {
	o, path := &overlay{Disk: d, scanned: map[int64]bool{}}, g.path(d.Name, nextSuffix, dataSuffix)
	defer func() {
		if err != nil {
			o.close()
		}
	}()
	if slices.ContainsFunc(point.Disks, func(p Disk) bool { return p.Name == d.Name && p.Storage == d.Storage && p.Bytes <= d.Bytes }) {
		if o.base.File, err = os.Open(g.path(d.Name, sumsSuffix)); errors.Is(err, fs.ErrNotExist) {
			err = nil // it is replaced
		}
	}
	if o.replaces() {
		if o.seed = FileSeed(g.DiskPath(d.Name)); o.seed == nil && u.Seed != nil {
			o.seed = u.Seed(d)
		}
	}
	if err = cmp.Or(err, u.Create(path, d)); err != nil {
		return nil, err
	}
	if o.data, err = os.OpenFile(path, os.O_RDWR, 0); err != nil {
		return nil, err
	}
	if o.sums.File, err = os.OpenFile(g.path(d.Name, nextSuffix, sumsSuffix), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, err
	}
	info, err := o.data.Stat()
	if err != nil {
		return nil, err
	}
	if o.resumed = info.Size() == d.Bytes && space.Allocated(info) >= keepOverlayBytes; o.resumed {
		return o, o.data.Sync() // so that its holes can be trusted
	}
	return o, cmp.Or(o.data.Truncate(0), o.data.Truncate(d.Bytes))
}

// endUpdate closes the overlays. The caller holds g.mu.
func (g *Guest) endUpdate() {
	if g.update != nil {
		for _, o := range g.update.overlays {
			o.close()
		}
	}
	g.update = nil
}

// with calls do with the overlay of a disk. An error ends the update, because the overlay may no longer match its checksums.
func (g *Guest) with(id string, disk int, do func(*overlay) error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.update == nil || g.update.id != id {
		return ErrSuperseded
	}
	if disk < 0 || disk >= len(g.update.overlays) {
		return fmt.Errorf("the update has no disk %d", disk)
	}
	o := g.update.overlays[disk]
	err := do(o)
	if err != nil && !errors.Is(err, ErrNoSegment) {
		o.failed.Store(true)
	}
	return err
}

// Sums returns the checksums that a segment has in the update so far. It may have to read the segment.
func (g *Guest) Sums(id string, disk int, segment int64, into *cbt.Sums) error {
	return g.with(id, disk, func(o *overlay) error { return o.current(segment, into) })
}

// Write stores whole blocks. Concurrent calls must be for different blocks. sum is zero, or the checksum of the only
// block. A wrong one makes the block count as damaged after a failover.
func (g *Guest) Write(id string, disk int, data []byte, offset int64, sum cbt.Sum) error {
	return g.with(id, disk, func(o *overlay) error { return o.write(data, offset, sum) })
}

// Zero is Write for n bytes of zeros.
func (g *Guest) Zero(id string, disk int, offset, n int64) error {
	return g.with(id, disk, func(o *overlay) error { return o.zero(offset, n) })
}

// Space returns the budgets of the file systems that an update writes to.
func (g *Guest) Space(id string, disk int) (b space.Budget, err error) {
	err = g.with(id, disk, func(o *overlay) (err error) { b, err = space.OfFile(o.data); return err })
	return b, err
}

// Commit makes an update the standby's point. After an error either may be the point.
func (g *Guest) Commit(id string, about backupstore.Description, now time.Time) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.update == nil || g.update.id != id {
		return ErrSuperseded
	}
	s := state{Point: Point{ID: id, Arrived: now, Description: about}, Applying: true}
	var err error
	for _, o := range g.update.overlays {
		if s.Disks = append(s.Disks, o.Disk); o.replaces() {
			s.Replaced = append(s.Replaced, o.Name)
		}
		err = cmp.Or(err, o.seal())
	}
	previous, unchanged := g.state.Load(), !slices.ContainsFunc(g.update.overlays, (*overlay).changes)
	if g.endUpdate(); err != nil {
		return err
	}
	if unchanged && slices.Equal(previous.Disks, s.Disks) {
		return g.save(state{Point: s.Point, Modified: previous.Modified})
	}
	if err := cmp.Or(durable.SyncDir(g.dir), g.save(s)); err != nil {
		return cmp.Or(g.reread(), err)
	}
	return g.apply(s)
}

// reread finds out whether a failed save has replaced the state file.
func (g *Guest) reread() error {
	now, err := Open(g.dir)
	if err != nil {
		return cmp.Or(g.forget(), err)
	}
	g.state.Store(now.state.Load())
	return durable.SyncDir(g.dir)
}
