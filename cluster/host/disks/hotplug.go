package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// OpenNew creates and opens the empty file of a hot-plugged disk, for the guest's process. It may be repeated. What an
// earlier disk of that ID has left is set aside. An operator's image or link is not: it is meant for this disk, and
// needs a cold start.
func OpenNew(cfg *config.Config, dir string, number int, d raftstate.DiskSpec) (*os.File, error) {
	path := ownPath(dir, d.IDAt(number))
	if err := clearForNew(path, d); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(path); err == nil && (vacant(path) || cfg.StorageOf(path) != d.StorageName()) { // an empty file of an earlier disk
		if err := volume.Remove(path); err != nil {
			return nil, err
		}
	}
	if err := allocate(cfg, filepath.Base(dir), path, d); err != nil {
		return nil, err
	}
	flags := os.O_RDWR | os.O_CREATE | unix.O_NOFOLLOW
	if _, owns := volume.Of(path); owns {
		flags = os.O_RDWR
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err = errors.Join(f.Truncate(int64(d.SizeBytes)), f.Sync(), durable.SyncDir(dir)); err != nil {
		f.Close()
		return nil, fmt.Errorf("resize %s to %d bytes: %w", path, d.SizeBytes, err)
	}
	return f, nil
}

// clearForNew ensures that the path of a new disk holds an empty file or nothing.
func clearForNew(path string, d raftstate.DiskSpec) error {
	m, err := parseMarker(path)
	marked := !errors.Is(err, fs.ErrNotExist)
	info, err := os.Lstat(path)
	data := false
	if err == nil {
		if _, owns := volume.Of(path); !owns && !info.Mode().IsRegular() {
			return fmt.Errorf("%s is a link or a device, which the guest gets at its next start; or remove it", path)
		}
		if err = checkNotPlanted(path, info); err == nil {
			data, err = hasData(path)
		}
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case data && !marked:
		return fmt.Errorf("%s is an image, which the guest gets at its next start; or move it away", path)
	case data && m.Plug == d.Plug:
		return fmt.Errorf("%s is in use already", path)
	case data:
		return setAsideDisk(path)
	case marked && m.Plug != d.Plug:
		return errors.Join(os.Remove(path+markerSuffix), durable.SyncDir(filepath.Dir(path)))
	}
	return nil
}
