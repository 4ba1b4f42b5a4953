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

// Path is the file of disk i of Spec.AllDisks in a guest's directory. The firmware's is called vars.raw.
func Path(dir string, s raftstate.Spec, i int) string {
	if number, own := s.DiskNumber(i); own {
		return ownPath(dir, s.DiskID(number))
	}
	return filepath.Join(dir, FirmwareName+".raw")
}

func ownPath(dir string, id raftstate.DiskID) string { return filepath.Join(dir, id.Name()+".raw") }

// Paths are the files of all disks of Spec.AllDisks.
func Paths(dir string, s raftstate.Spec) (paths []string) {
	for i := range s.AllDisks() {
		paths = append(paths, Path(dir, s, i))
	}
	return paths
}

// hasCopy says whether there is a copy of a disk that the guest got later. An earlier disk of the same ID may have left its own,
// if it was removed before level 6.
func hasCopy(path string, d raftstate.DiskSpec) bool {
	m, err := parseMark(path)
	return err != nil && !errors.Is(err, fs.ErrNotExist) || err == nil && (max(m.Term, m.Since) > d.Since || d.Plug != 0 && m.Plug == d.Plug)
}

// clearPlace puts aside what an earlier disk of the same ID has left in the place of one that the guest got later.
func clearPlace(path string, d raftstate.DiskSpec) error {
	if _, err := parseMark(path); d.Since == 0 || errors.Is(err, fs.ErrNotExist) || hasCopy(path, d) {
		return nil
	}
	if onlyAhead(path) { // of the term in which the guest got the disk, which no mark tells from an earlier one's
		if err := removeAll(filepath.Dir(path), func(name string) bool { return name == filepath.Base(path) }); err != nil {
			return err
		}
	}
	return putAside(path)
}

// putAside gives a disk's file another name, and removes its mark.
func putAside(path string) error {
	to, err := unusedAside(path)
	if err == nil {
		err = durable.Rename(path, to)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) { // a loss of power has come before the mark was gone
		err = errors.Join(os.RemoveAll(path+cbt.Suffix), os.Remove(path+markSuffix))
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("move aside %s, which is left from an earlier disk of the guest: %w", path, err)
	}
	return nil
}
