package standby

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/space"
)

// View keeps a point readable while updates continue. It never delays or fails one: it ends instead.
type View struct {
	Point
	g *Guest

	mu    sync.RWMutex
	disks map[string]*DiskView
	ended error
}

// DiskView is one disk of a View.
type DiskView struct {
	Disk
	view *View
	file *os.File
	old  *os.File // unnamed, with each block of saved at its offset
	// saved has the blocks that updates have overwritten.
	saved cbt.Bitmap
}

// View returns the current point. The caller must close it.
func (g *Guest) View() (*View, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.taken {
		return nil, ErrTaken
	}
	if err := g.settle(); err != nil {
		return nil, err
	}
	v := &View{Point: g.state.Load().Point, g: g, disks: map[string]*DiskView{}}
	for _, d := range v.Disks {
		disk := &DiskView{Disk: d, view: v}
		v.disks[d.Name] = disk
		path, err := filepath.EvalSymlinks(g.DiskPath(d.Name))
		if err == nil {
			disk.file, err = os.Open(path)
		}
		if err == nil {
			disk.old, err = os.OpenFile(filepath.Dir(path), os.O_RDWR|unix.O_TMPFILE, 0o600)
		}
		if err != nil {
			v.end(err)
			return nil, err
		}
	}
	g.views = append(g.views, v)
	return v, nil
}

// Disk returns a disk by name, or nil.
func (v *View) Disk(name string) *DiskView { return v.disks[name] }

// Close frees what the view has saved. It does not wait for an update.
func (v *View) Close() { v.end(errors.New("the view of the standby disks is closed")) }

func (v *View) end(why error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.ended = cmp.Or(v.ended, why)
	for _, d := range v.disks {
		d.file.Close()
		d.old.Close()
	}
}

// Err returns why the view has ended, or nil.
func (v *View) Err() error {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.ended
}

// closeViews ends all views. The caller holds g.mu.
func (g *Guest) closeViews(why error) {
	for _, v := range g.views {
		v.end(why)
	}
	g.views = nil
}

// preserve is called before the blocks [first, end) of a disk are overwritten. The caller holds g.mu.
func (g *Guest) preserve(name string, first, end int64) {
	g.views = slices.DeleteFunc(g.views, func(v *View) bool {
		if d := v.disks[name]; d != nil {
			if err := d.save(first, end); err != nil {
				v.end(fmt.Errorf("keep the blocks that updates overwrite: %w", err))
			}
		}
		return v.Err() != nil
	})
}

func (d *DiskView) save(first, end int64) error {
	d.view.mu.Lock()
	defer d.view.mu.Unlock()
	if d.view.ended != nil {
		return d.view.ended
	}
	_, blocks := cbt.Blocks(0, d.Bytes)
	for from, until := range d.saved.Gaps(min(first, blocks), min(end, blocks)) {
		offset, n := d.bytes(from, until)
		budget, err := space.OfFile(d.old)
		if err = cmp.Or(err, budget.CheckFits(uint64(n))); err != nil {
			return err
		}
		if err := reflink.CopyRange(d.old, offset, d.file, offset, n); err != nil {
			return err
		}
		d.saved.Add(from, until)
	}
	return nil
}

// Size returns the disk's size in bytes.
func (d *DiskView) Size() int64 { return d.Bytes }

// ReadAt reads within Size.
func (d *DiskView) ReadAt(p []byte, offset int64) (done int, err error) {
	d.view.mu.RLock()
	defer d.view.mu.RUnlock()
	for err = d.view.ended; done < len(p) && err == nil; {
		at, from := offset+int64(done), d.file
		if d.saved.Has(at / cbt.BlockBytes) {
			from = d.old
		}
		var n int
		n, err = from.ReadAt(p[done:][:min(int64(len(p)-done), cbt.BlockBytes-at%cbt.BlockBytes)], at)
		done += n
	}
	return done, err
}
