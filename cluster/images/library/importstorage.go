package library

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A disk for named storage is converted in a work directory there. A link in the staging directory owns that, so a
// crash leaves nothing behind.

const workLinkSuffix = ".work"

// UseStorage puts the image's disks on the storage of a guest's first disks. It follows Plan.
func (m *Import) UseStorage(guestDisks []raftstate.DiskSpec) error {
	for i, d := range guestDisks[:len(m.disks)] {
		var err error
		if !d.OnNamedStorage() {
			continue
		}
		if m.roots[i], err = m.l.deps.Config.StorageDir(d.Storage); err != nil {
			return errdefs.At(raftstate.DiskField(i, "storage"), errdefs.Errorf("disk %d: %w", i, err))
		}
	}
	return cmp.Or(m.checkSpace(), m.checkFits())
}

// leastFree returns the available space of the fullest storage that the disks go to.
func (m *Import) leastFree() uint64 {
	cfg, least := m.l.deps.Config, uint64(math.MaxInt64)
	for _, d := range cmp.Or(m.job.Options.Spec, &raftstate.Spec{Disks: make([]raftstate.DiskSpec, 1)}).Disks {
		dir := cfg.GuestsDir()
		if d.OnNamedStorage() {
			dir, _ = cfg.StorageDir(d.Storage) // UseStorage reports the error
		}
		if b, err := space.Of(dir); dir != "" && err == nil {
			least = min(least, b.Available())
		}
	}
	return least
}

// checkFits fails if the data of the disks does not fit on their file systems.
func (m *Import) checkFits() error {
	needs := map[uint64]uint64{} // by device
	for i, disk := range m.sources[:min(len(m.sources), len(m.roots))] {
		b, err := space.Of(cmp.Or(m.roots[i], m.l.deps.Config.GuestsDir()))
		needs[b.Device] += disk.DataBytes
		if err = cmp.Or(err, b.CheckFits(needs[b.Device])); err != nil {
			return errdefs.At(raftstate.DiskField(i, "storage"), errdefs.Errorf("disk %d does not fit: %w", i, err))
		}
	}
	return nil
}

// checkSpace fails once a file system that gets a disk is down to its reserve.
func (m *Import) checkSpace() error {
	for i, root := range m.roots {
		b, err := space.Of(cmp.Or(root, m.l.deps.Config.GuestsDir()))
		if err = cmp.Or(err, b.Exhausted()); err != nil {
			return errdefs.At(raftstate.DiskField(i, "storage"), errdefs.Errorf("%w", err))
		}
	}
	if slices.Contains(m.roots, "") {
		return m.l.store.Fits(0) // which may have a larger reserve
	}
	return nil
}

// makeWorkDirs sets the job's Folders.
func (m *Import) makeWorkDirs() error {
	m.job.Folders = make([]string, len(m.roots))
	for i, root := range m.roots {
		if root == "" {
			continue
		}
		work := filepath.Join(root, importPrefix+m.guest)
		if m.job.Folders[i] = filepath.Join(work, "disks"); slices.Index(m.roots, root) < i {
			continue
		}
		if err := cmp.Or(os.Symlink(work, filepath.Join(m.staging(), fmt.Sprint(i, workLinkSuffix))), durable.SyncDir(m.staging()), volume.CheckMounted(root)); err != nil {
			return err
		}
		if err := cmp.Or(os.RemoveAll(work), os.Mkdir(work, 0o700)); err != nil {
			return err
		}
	}
	return nil
}

// adoptVolumes links the disks on named storage into dir.
func (m *Import) adoptVolumes(dir string) error {
	for i, folder := range m.job.Folders {
		name := fmt.Sprintf("disk%d.raw", i)
		if _, err := os.Lstat(filepath.Join(folder, name)); folder == "" || os.IsNotExist(err) { // an empty disk has no file yet
			continue
		}
		if err := disks.Adopt(filepath.Join(dir, name), m.roots[i], m.guest, filepath.Join(folder, name)); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	return nil
}

// removeWithStorage deletes a directory of an import, and what it owns on named storage.
func removeWithStorage(dir string) (err error) {
	for i := range raftstate.MaxDisks {
		if work, missing := os.Readlink(filepath.Join(dir, fmt.Sprint(i, workLinkSuffix))); missing == nil && filepath.Base(work) == filepath.Base(dir) {
			err = cmp.Or(err, os.RemoveAll(work))
		}
	}
	return cmp.Or(err, volume.RemoveAll(filepath.Join(dir, "disks")), volume.RemoveAll(dir))
}
