package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/undolog"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A disk moves to another storage as a copy, which replaces it in one rename. Content, modification time and marker
// stay the same, so the host's copy is as current after a crash at any point as it was before. The checksums and the
// record of changes hold for both files.
const (
	copySuffix   = ".moving"
	sourceSuffix = ".moved" // a second link to the old volume, until that is deleted
)

// Move moves this host's copy of one disk. No process may have the disk open from Copy to Switch.
type Move struct {
	// Need is the space that it takes on the target.
	Need space.Need
	// KeptTarget is the target of an operator's link, which is not deleted.
	KeptTarget string
	// Mismatches counts the blocks that Copy has found damaged.
	Mismatches int64

	cfg         *config.Config
	guest, path string
	to          raftstate.DiskSpec
	source      fs.FileInfo
	stamp       cbt.Stamp // of the source
}

// NewMove plans a move without changing anything. It returns nil if the host has nothing to move.
func NewMove(cfg *config.Config, a raftstate.Assignment, number int, storage string) (*Move, error) {
	dir := cfg.GuestDir(a.Guest)
	m := &Move{cfg: cfg, guest: a.Guest, path: ownPath(dir, a.Spec.DiskID(number)), to: a.Spec.Disks[number]}
	m.to.SetStorage(storage)
	target, err := cfg.StorageDir(storage)
	if err != nil {
		return nil, err
	}
	if err := CheckFileSize(target, m.to.SizeBytes); err != nil {
		return nil, err
	}
	if created, err := Created(dir); err != nil || created != 0 && created != a.Created {
		return nil, err
	}
	entry, err := lstatTrusted(m.path)
	if err != nil || entry == nil || vacant(m.path) || cfg.StorageOf(m.path) == m.to.StorageName() {
		return nil, err
	}
	if device, err := findDevice(m.path); err != nil {
		return nil, err
	} else if device != nil {
		return nil, fmt.Errorf("disk %d is on the block device %s: move that with the host's tools, such as pvmove", number, device.Node())
	}
	if err := volume.Verify(m.path); err != nil { // the new file would be taken for the recorded copy
		return nil, fmt.Errorf("%w; mount the right storage, or start the guest so that this copy is resynchronized", err)
	}
	if m.source, err = os.Stat(m.path); err != nil {
		return nil, err
	}
	if _, owns := volume.Of(m.path); !owns {
		m.KeptTarget, _ = os.Readlink(m.path)
	}
	if !m.to.OnNamedStorage() {
		target = dir // which may be a mount point
	}
	m.Need.Bytes = space.Allocated(m.source)
	if part, err := os.Stat(undolog.PartPath(m.path)); err == nil {
		m.Need.Bytes += space.Allocated(part)
	}
	m.Need.Budget, err = space.Of(target)
	return m, err
}

// CopyPath returns the path of the file that Copy writes.
func (m *Move) CopyPath() string { return m.path + copySuffix }

// Copy writes the new file durably, keeps it sparse, and verifies what it reads.
func (m *Move) Copy(ctx context.Context, progress func(done, all int64)) error {
	if err := m.Clean(); err != nil {
		return err
	}
	from, err := os.Open(m.path)
	if err != nil {
		return err
	}
	defer from.Close()
	if err := cmp.Or(from.Sync(), NewVolume(m.cfg, m.CopyPath(), m.to, guestVolume(m.guest, m.path))); err != nil {
		return err
	}
	to, err := createFile(m.CopyPath())
	if err != nil {
		return err
	}
	defer to.Close()
	m.stamp = cbt.StampOf(from, nil)
	tracker := cbt.OpenIdle(m.path, m.stamp)
	defer tracker.Close(m.stamp)
	_ = tracker.Enable() // after a crash the guest's next process recovers the checksums, and verifies the copy
	size := m.source.Size()
	if m.Mismatches, err = copyVerified(ctx, to, backupstore.Raw{File: from, Bytes: size}.Tracked(), tracker, func(at int64) { progress(at, size) }); err != nil {
		return err
	}
	part := m.path + volume.PreviousSuffix
	if m.to.OnNamedStorage() {
		part = undolog.PartPath(m.CopyPath())
	}
	if source := undolog.PartPath(m.path); source != part { // they are the same for an operator's link
		if err := copyPart(ctx, part, source); err != nil {
			return fmt.Errorf("copy the disk's previous state: %w", err)
		}
	}
	return cmp.Or(os.Chtimes(m.CopyPath(), time.Time{}, m.source.ModTime()), to.Sync())
}

// Switch replaces the disk with the copy.
func (m *Move) Switch() error {
	if _, err := os.Stat(m.CopyPath()); err != nil {
		return err
	}
	if now, err := os.Stat(m.path); err != nil || !os.SameFile(now, m.source) || !now.ModTime().Equal(m.source.ModTime()) {
		return cmp.Or(err, fmt.Errorf("%s was modified during the move: run the command again", m.path))
	}
	if err := cbt.RecordMove(Changes(filepath.Dir(m.path)), m.path, m.CopyPath()); err != nil {
		return fmt.Errorf("note the move in the record of written disk regions: %w", err)
	}
	if old, owns := volume.Of(m.path); owns {
		if err := cmp.Or(os.Symlink(old.Path(), m.path+sourceSuffix), durable.SyncDir(filepath.Dir(m.path))); err != nil {
			return err
		}
	}
	copied, err := os.Open(m.CopyPath())
	if err != nil {
		return err
	}
	defer copied.Close()
	if err := durable.Rename(m.CopyPath(), m.path); err != nil {
		return err
	}
	cbt.Restamp(m.path, m.stamp, cbt.StampOf(copied, nil))
	return volume.Restamp(m.path)
}

// Clean deletes the file that is not the disk: the copy before Switch, and the old volume after it.
func (m *Move) Clean() error {
	if part := m.path + volume.PreviousSuffix; part != undolog.PartPath(m.path) {
		_ = os.Remove(part) // most disks have none
	}
	return CleanMoves(filepath.Dir(m.path))
}

// CleanMoves is like Clean, for whatever moves have left in a guest's directory.
func CleanMoves(dir string) (err error) {
	for _, path := range LeftByMoves(dir) {
		left, owns := volume.Of(path)
		if current, _ := volume.Of(strings.TrimSuffix(path, filepath.Ext(path))); owns && left.Name == current.Name {
			err = errors.Join(err, os.Remove(path))
		} else if failed := durable.SyncDir(dir); failed != nil { // Switch may have been interrupted before it synced
			return failed
		} else {
			err = errors.Join(err, volume.Remove(path))
		}
	}
	return err
}

// LeftByMoves lists the files for CleanMoves. It accesses no named storage.
func LeftByMoves(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // the guest may have been deleted
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".raw"+copySuffix) || strings.HasSuffix(e.Name(), ".raw"+sourceSuffix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}
