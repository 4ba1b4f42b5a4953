package standby

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

const (
	stateFile  = "state.json"
	dataSuffix = ".raw"
	sumsSuffix = ".sums"
	nextSuffix = ".next"
)

// Errors of a Guest.
var (
	ErrEmpty      = errors.New("the first copy of its disks has not arrived")
	ErrSuperseded = errors.New("the update was replaced by a later one, or the daemon has restarted")
	ErrNoSegment  = errors.New("the segment is beyond the end of the disk")
	ErrTaken      = errors.New("its standby disks are in use for a site failover")
)

// Disk describes one disk.
type Disk struct {
	Name  string `json:"name"` // such as disk0 or vars
	Bytes int64  `json:"bytes"`
	// Storage is the named storage that it is on at this site, or "".
	Storage string `json:"storage,omitempty"`
}

// Point is the content of the disks.
type Point struct {
	ID          string                  `json:"id"` // of the update
	Arrived     time.Time               `json:"arrived"`
	Description backupstore.Description `json:"description"`
	Disks       []Disk                  `json:"disks"`
}

type state struct {
	Point
	// Applying is true while the overlays are copied. Those of the disks in Replaced are renamed.
	Applying bool     `json:"applying,omitempty"`
	Replaced []string `json:"replaced,omitempty"`
	// Modified has each disk's mtime, which reveals a write by anything else.
	Modified map[string]time.Time `json:"modified,omitempty"`
}

// Guest is the standby of one guest. Its methods are safe for concurrent use.
type Guest struct {
	dir   string
	state atomic.Pointer[state] // nil without a point; replaced under mu

	mu     sync.RWMutex // read-locked by the writes of an update
	update *update      // nil if none has begun
	taken  bool
	views  []*View
}

// Open reads the state of a standby, whose directory need not exist.
func Open(dir string) (*Guest, error) {
	g := &Guest{dir: dir}
	b, err := os.ReadFile(g.path(stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	} else if err != nil {
		return nil, err
	}
	if s := new(state); json.Unmarshal(b, s) == nil { // otherwise the next update compares all checksums
		g.state.Store(s)
	}
	return g, nil
}

func (g *Guest) path(name ...string) string { return filepath.Join(g.dir, strings.Join(name, "")) }

// Dir returns the standby's directory.
func (g *Guest) Dir() string { return g.dir }

// DiskPath returns the file of a disk, which only Take makes safe to use.
func (g *Guest) DiskPath(name string) string { return g.path(name, dataSuffix) }

// Point returns what a failover would start. It does not block.
func (g *Guest) Point() (Point, bool) {
	if s := g.state.Load(); s != nil {
		return s.Point, true
	}
	return Point{}, false
}

func (g *Guest) save(s state) error {
	b, err := json.Marshal(s)
	if err == nil {
		err = durable.WriteFile(g.path(stateFile), b, 0o600)
	}
	if err == nil {
		g.state.Store(&s)
	}
	return err
}

// Check returns an error if the disks can't be started. It waits for an update that is being applied.
func (g *Guest) Check() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.settle()
}

// settle finishes a committed update, and checks that the disks still have its content. The caller holds g.mu.
func (g *Guest) settle() error {
	s := g.state.Load()
	if s == nil {
		return ErrEmpty
	}
	if err := volume.CheckIn(g.dir); err != nil {
		return err
	}
	if s.Applying {
		if err := g.apply(*s); err != nil {
			return fmt.Errorf("apply the last update of the standby disks: %w", err)
		}
		return nil
	}
	for _, d := range s.Disks {
		info, err := os.Stat(g.DiskPath(d.Name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err != nil || info.Size() != d.Bytes || !info.ModTime().Equal(s.Modified[d.Name]) {
			return cmp.Or(g.forget(), fmt.Errorf("%s was changed or removed by another program: %w", g.DiskPath(d.Name), ErrEmpty))
		}
	}
	return nil
}

// forget durably gives up the point. The next update uses the disks as seeds. The caller holds g.mu.
func (g *Guest) forget() error {
	g.endUpdate()
	if err := Invalidate(g.dir); err != nil {
		return err
	}
	g.state.Store(nil)
	return nil
}

// Invalidate durably removes the point of the standby in a directory, before its disks are moved away.
func Invalidate(dir string) error {
	if err := os.Remove(filepath.Join(dir, stateFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// Take refuses updates until release is called, so that a failover can move the disks after Invalidate.
func (g *Guest) Take() (p Point, release func(), err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.taken {
		return p, nil, ErrTaken
	}
	if err := g.settle(); err != nil {
		return p, nil, err
	}
	if g.endUpdate(); len(g.views) > 0 {
		g.closeViews(ErrTaken)
	}
	g.taken = true
	return g.state.Load().Point, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if _, err := os.Lstat(g.path(stateFile)); errors.Is(err, fs.ErrNotExist) {
			g.state.Store(nil)
		}
		g.taken = false
	}, nil
}

// Remove deletes the standby.
func (g *Guest) Remove() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.taken {
		return ErrTaken
	}
	g.closeViews(errors.New("the standby disks were removed"))
	if err := g.forget(); err != nil {
		return err
	}
	return volume.RemoveAll(g.dir)
}

// removeOthers deletes the files of all disks but these.
func (g *Guest) removeOthers(keep []Disk) error {
	files, err := os.ReadDir(g.dir)
	for _, f := range files {
		name, _, _ := strings.Cut(f.Name(), ".")
		if f.Name() != stateFile && !slices.ContainsFunc(keep, func(d Disk) bool { return d.Name == name }) {
			if failed := volume.Remove(g.path(f.Name())); !errors.Is(failed, fs.ErrNotExist) {
				err = cmp.Or(err, failed)
			}
		}
	}
	return err
}
