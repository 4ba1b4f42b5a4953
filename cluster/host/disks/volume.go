package disks

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A disk on named storage is a link to a volume. Its marker and all other files stay in the guest's directory.

// NewVolume makes path a link to an empty volume for a guest's disk, if that is on named storage.
func NewVolume(cfg *config.Config, path string, d raftstate.DiskSpec, v volume.Volume) (err error) {
	if !d.OnNamedStorage() {
		return nil
	}
	if v.Root, err = cfg.StorageDir(d.Storage); err != nil {
		return err
	}
	return volume.Create(path, v)
}

// EnsureFile makes path an empty file on a storage, for a guest's disk with that Name, unless it is there already.
func EnsureFile(cfg *config.Config, path, guest, name, storage string) error {
	root, err := cfg.StorageDir(storage)
	if err != nil {
		return err
	}
	v, owns := volume.Of(path)
	if _, missing := os.Stat(path); missing == nil && owns == (storage != "") && (!owns || v.Root == root) {
		return nil
	}
	if err := volume.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if storage != "" {
		return NewVolume(cfg, path, raftstate.DiskSpec{Storage: storage}, guestVolume(guest, name+".raw"))
	}
	return os.WriteFile(path, nil, 0o600)
}

func guestVolume(guest, path string) volume.Volume {
	return volume.Volume{Area: volume.Guests, Folder: guest, Name: filepath.Base(path)}
}

// Allocate creates the volumes of disks that have no file yet. Call it after Prepare. The data plane treats an empty
// file as a new disk.
func Allocate(cfg *config.Config, a raftstate.Assignment) error {
	for number, d := range a.Spec.Disks {
		if err := allocate(cfg, a.Guest, ownPath(cfg.GuestDir(a.Guest), a.Spec.DiskID(number)), d); err != nil {
			return fmt.Errorf("disk %d: %w", number, err)
		}
	}
	return nil
}

func allocate(cfg *config.Config, guest, path string, d raftstate.DiskSpec) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return NewVolume(cfg, path, d, guestVolume(guest, path))
}

// Adopt links a disk file that was written to a storage directory to a guest that does not exist yet.
func Adopt(link, root, guest, file string) error {
	v := guestVolume(guest, link)
	v.Root = root
	return volume.Adopt(link, v, file)
}

// findDevice is like blockdev.Find. For a volume it fails only while the storage is awaited: otherwise a missing file
// is a lost disk.
func findDevice(path string) (*blockdev.Device, error) {
	if _, owns := volume.Of(path); owns {
		return nil, volume.Awaited(path)
	}
	return blockdev.Find(path)
}

// vacant reports whether path is a link whose volume is missing, was never sized, or is on storage that is gone. Such a
// link counts as no file.
func vacant(path string) bool {
	if _, owns := volume.Of(path); !owns {
		return false
	}
	info, missing := os.Stat(path)
	if err := volume.Available(path); err != nil {
		return errors.Is(err, volume.ErrGone)
	}
	return errors.Is(missing, fs.ErrNotExist) || missing == nil && info.Size() == 0
}

// replaceVolume is like replace, for a staged disk that is a volume.
func replaceVolume(staged, disk string, v volume.Volume) error {
	if err := v.Link(disk); err != nil {
		return err
	}
	return cmp.Or(os.Remove(staged), durable.SyncDir(filepath.Dir(staged)))
}
