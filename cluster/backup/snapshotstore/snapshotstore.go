// Package snapshotstore stores the snapshots of guests on this host. A snapshot is a directory with one full backup
// (package backupstore):
//
//	snapshots/ehr.17/before-upgrade/   17 distinguishes guests of the same name
//	    snapshot.json  ehr-disk0.1.qcow2  ehr-vars.1.qcow2
//	    memory.img  memory.sum         if it has the guest's memory
//
// A reflink snapshot has reflink.json and raw files, such as ehr-disk0.raw, in place of the images. The files of disks
// on named storage are links to volumes there.
//
// Invariants: No snapshot depends on another one's files, or the guest's. Its directory has its final name only while
// it is complete and durable.
package snapshotstore

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

const (
	// MaxSnapshots is how many snapshots of a guest a host keeps, in addition to MaxFrequent that are Frequent.
	MaxSnapshots, MaxFrequent = 32, 1100
	// maxReported is how many Frequent snapshots of a guest are in the host's status.
	maxReported = 6
)

// Frequent reports whether a snapshot is of the cheap kind of which a schedule may keep hundreds.
func Frequent(n hostinfo.Snapshot) bool { return n.Planned && n.Reflink && !n.Memory }

// Entry is a snapshot with its directory. It never changes.
type Entry struct {
	hostinfo.Snapshot
	Dir string `json:"-"`
	// VolumeBytes is the part of Bytes that is in each storage directory.
	VolumeBytes map[string]uint64 `json:"volume_bytes,omitempty"`
}

const (
	metadataFile = "snapshot.json"
	// partial is the prefix of a directory that is being written or removed. No guest's name has a dot.
	partial = ".partial"
	// removeWait is how long Discard waits for the space. Freeing a fragmented file can take minutes.
	removeWait = 3 * time.Second
)

// Store holds the snapshots of a host.
type Store struct {
	host, dir, deleted string

	mu     sync.Mutex          // never held during I/O, because every status request needs the list
	all    []*Entry            // by guest and time; replaced on every change
	report []hostinfo.Snapshot // nil: not computed yet
	names  map[uint64]string   // what Rename has set since the last snapshot was added
}

// Open finds the snapshots in a host's state directory, and removes unfinished ones. An error names the unreadable
// snapshots; the returned Store has the others.
func Open(host, stateDir string) (*Store, error) {
	s := &Store{host: host, dir: filepath.Join(stateDir, "snapshots"), deleted: filepath.Join(stateDir, "deleted")}
	guests, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	for _, g := range guests {
		dir := filepath.Join(s.dir, g.Name())
		if strings.HasPrefix(g.Name(), partial) {
			err = errors.Join(err, Discard(dir))
			continue
		}
		names, failed := os.ReadDir(dir)
		err = errors.Join(err, failed)
		for _, n := range names {
			err = errors.Join(err, s.load(filepath.Join(dir, n.Name())))
		}
	}
	slices.SortStableFunc(s.all, compareEntries)
	return s, err
}

func (s *Store) load(dir string) error {
	var n Entry
	b, err := os.ReadFile(filepath.Join(dir, metadataFile))
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err == nil && s.Path(n.Snapshot) != dir {
		err = errors.New("it was moved there")
	}
	if err != nil {
		return fmt.Errorf("read the snapshot in %s: %w", dir, err)
	}
	s.all = append(s.all, s.entry(n))
	return nil
}

func (s *Store) entry(n Entry) *Entry {
	n.Host, n.Dir = s.host, s.Path(n.Snapshot)
	return &n
}

func compareEntries(a, b *Entry) int {
	return cmp.Or(cmp.Compare(a.Guest, b.Guest), a.Time.Compare(b.Time))
}

func (s *Store) add(n Entry) {
	e := s.entry(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.all), func(i int) bool { return compareEntries(s.all[i], e) > 0 })
	s.all, s.report, s.names = slices.Insert(slices.Clip(s.all), i, e), nil, nil
}

// Rename lists the snapshots of a guest under its current name. It changes no file.
func (s *Store) Rename(created uint64, guest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names[created] == guest {
		return
	}
	if s.names == nil {
		s.names = map[uint64]string{}
	}
	s.names[created], s.all, s.report = guest, slices.Clone(s.all), nil
	for i, e := range s.all {
		if e.Created == created && e.Guest != guest {
			next := *e
			if next.Guest, next.FormerName = guest, e.FileName(); next.FormerName == guest {
				next.FormerName = ""
			}
			s.all[i] = &next
		}
	}
	slices.SortStableFunc(s.all, compareEntries)
}

func (s *Store) drop(n hostinfo.Snapshot) {
	dir := s.Path(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all, s.report = slices.DeleteFunc(slices.Clone(s.all), func(e *Entry) bool { return e.Dir == dir }), nil
}

// Dir returns the directory that contains all snapshots.
func (s *Store) Dir() string { return s.dir }

// Path returns the directory of a snapshot.
func (s *Store) Path(n hostinfo.Snapshot) string {
	return filepath.Join(s.dir, fmt.Sprintf("%s.%d", n.FileName(), n.Created), n.Name)
}

// All returns the snapshots of all guests, sorted by guest and time. The result is read-only.
func (s *Store) All() []*Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all
}

// Report is All with only the newest Frequent snapshots of each guest.
func (s *Store) Report() []hostinfo.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.report != nil {
		return slices.Clone(s.report)
	}
	guest, count, oldest := "", 0, 0
	for _, e := range slices.Backward(s.all) {
		if e.Guest != guest {
			guest, count = e.Guest, 0
		}
		if Frequent(e.Snapshot) {
			if count++; count > maxReported {
				s.report[oldest].Older++
				continue
			}
			oldest = len(s.report)
		}
		s.report = append(s.report, e.Snapshot)
	}
	slices.Reverse(s.report)
	return slices.Clone(s.report)
}

// Begin makes an empty directory for a backup that may become a snapshot. The caller removes it.
func (s *Store) Begin() (dir string, err error) {
	if err = durable.MkdirAll(s.dir, 0o700); err == nil {
		dir, err = os.MkdirTemp(s.dir, partial)
	}
	if err != nil {
		return "", fmt.Errorf("create the directory for a snapshot: %w", err)
	}
	return dir, nil
}

// Keep turns the durable backup in a directory from Begin into a snapshot, and returns it with its sizes set.
func (s *Store) Keep(dir string, n hostinfo.Snapshot) (hostinfo.Snapshot, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return n, err
	}
	e := Entry{VolumeBytes: map[string]uint64{}}
	for _, f := range files {
		n.Reflink = n.Reflink || f.Name() == manifestFile
		path := filepath.Join(dir, f.Name())
		info, err := os.Stat(path)
		if err != nil {
			return n, err
		}
		if strings.HasSuffix(path, ".raw") && disks.Shareable(path) {
			n.SharedBytes += space.Allocated(info)
			continue
		}
		n.Bytes += space.Allocated(info)
		if v, owns := volume.Of(path); owns {
			e.VolumeBytes[v.Root] += space.Allocated(info)
		}
	}
	e.Snapshot = n
	b, err := json.Marshal(e)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, metadataFile), b, 0o600)
	}
	if err == nil {
		err = durable.MkdirAll(filepath.Dir(s.Path(n)), 0o700)
	}
	if err == nil {
		err = durable.Rename(dir, s.Path(n))
	}
	if err != nil {
		return n, fmt.Errorf("save the snapshot %s: %w", n.Name, err)
	}
	s.add(e)
	return n, nil
}

// Extend postpones the expiry of a snapshot.
func (s *Store) Extend(e *Entry, expires time.Time) error {
	next := *e
	next.Expires = expires
	b, err := json.Marshal(next)
	if err == nil {
		err = durable.WriteFile(filepath.Join(e.Dir, metadataFile), b, 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // it may just have been deleted
		return fmt.Errorf("extend the retention of the snapshot %s of %s: %w", e.Name, e.Guest, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.all, e); i >= 0 {
		s.all, s.report = slices.Clone(s.all), nil
		s.all[i] = &next
	}
	return nil
}

// Delete removes a snapshot. A reader that has it open can still read all of it.
func (s *Store) Delete(n hostinfo.Snapshot) error {
	to := filepath.Join(s.dir, partial+rand.Text())
	if err := s.move(n, to); err != nil {
		return err
	}
	return Discard(to)
}

// Discard removes a directory that is not listed in a Store. Its space may be freed later.
func Discard(dir string) error {
	removed := make(chan error, 1)
	go func() { removed <- remove(dir) }()
	select {
	case err := <-removed:
		return err
	case <-time.After(removeWait):
		return nil
	}
}

// remove is volume.RemoveAll that frees reflinked disks gradually.
func remove(dir string) error {
	files, _ := fs.Glob(os.DirFS(dir), "*.raw")
	for _, name := range files {
		path := filepath.Join(dir, name)
		if v, owns := volume.Of(path); owns {
			path = v.Path()
		}
		if f, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOFOLLOW, 0); err == nil {
			defer reflink.Release(f)
		}
	}
	return volume.RemoveAll(dir)
}

// SetAside moves the snapshot of a deleted guest next to that guest's disks, where it stays until an operator removes
// it. Its memory is erased: no other guest can resume from it, and it holds this guest's secrets.
func (s *Store) SetAside(n hostinfo.Snapshot) error {
	for _, name := range []string{memoryFile, sumFile} {
		if err := os.Remove(filepath.Join(s.Path(n), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	dir := filepath.Join(s.deleted, fmt.Sprintf("%s-%d.snapshots", n.Guest, n.Created))
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := s.move(n, filepath.Join(dir, n.Name)); err != nil {
		return err
	}
	return volume.SetAside(filepath.Join(dir, n.Name), filepath.Base(dir))
}

// move renames a snapshot's directory and removes it from the store. The directory may already have been removed
// manually.
func (s *Store) move(n hostinfo.Snapshot, to string) error {
	if err := volume.CheckIn(s.Path(n)); err != nil { // its volumes would be left behind
		return err
	}
	if err := durable.Rename(s.Path(n), to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the snapshot %s of %s: %w", n.Name, n.Guest, err)
	}
	s.drop(n)
	return nil
}
