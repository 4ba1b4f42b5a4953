package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
)

// FirmwareName is the Name of the firmware's disk.
const FirmwareName = "vars"

// Path returns the file of disk i of Spec.AllDisks in a guest's directory. The firmware's is called vars.raw.
func Path(dir string, s raftstate.Spec, i int) string {
	if number, own := s.DiskNumber(i); own {
		return ownPath(dir, s.DiskID(number))
	}
	return filepath.Join(dir, FirmwareName+".raw")
}

func ownPath(dir string, id raftstate.DiskID) string { return filepath.Join(dir, id.Name()+".raw") }

// Paths returns the files of all disks of Spec.AllDisks.
func Paths(dir string, s raftstate.Spec) (paths []string) {
	for i := range s.AllDisks() {
		paths = append(paths, Path(dir, s, i))
	}
	return paths
}

// hasCopy reports whether path holds a copy of a disk that was added to the guest later. It may instead be left from an
// earlier disk of the same ID, if that was removed before level 6.
func hasCopy(path string, d raftstate.DiskSpec) bool {
	m, err := parseMarker(path)
	return err != nil && !errors.Is(err, fs.ErrNotExist) || err == nil && (max(m.Term, m.Since) > d.Since || d.Plug != 0 && m.Plug == d.Plug)
}

// setAsideStale sets aside what an earlier disk of the same ID has left at the path of a disk that was added later.
func setAsideStale(path string, d raftstate.DiskSpec) error {
	if _, err := parseMarker(path); d.Since == 0 || errors.Is(err, fs.ErrNotExist) || hasCopy(path, d) {
		return nil
	}
	if isPartialPreseed(path) { // made in the term in which the disk was added, so no marker distinguishes it from an earlier disk's
		if err := removeAll(filepath.Dir(path), func(name string) bool { return name == filepath.Base(path) }); err != nil {
			return err
		}
	}
	return setAsideDisk(path)
}

// setAsideDisk renames a disk's file and removes its marker.
func setAsideDisk(path string) error {
	to, err := unusedAside(path)
	if err == nil {
		err = durable.Rename(path, to)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) { // power may have failed between the rename and the removal
		err = errors.Join(os.RemoveAll(path+cbt.Suffix), os.Remove(path+markerSuffix))
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("move aside %s, which is left from an earlier disk of the guest: %w", path, err)
	}
	return nil
}
