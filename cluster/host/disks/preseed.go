package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/storage/undolog"
	"github.com/pollux-ha/pollux/storage/volume"
)

// preseedFile lists, one per line, the disks that are in a guest's directory only because its replica is to move here.
// It is written before they are created, and removed after them. It never lists what was there before the move, such as
// an old copy, an image or a link to a device.
const preseedFile = "ahead"

// RecordPreseed records the disks that a preseed will create. Call it after Prepare, and before starting the process
// that receives them.
func RecordPreseed(dir string, s raftstate.Spec) error {
	names, err := readPreseed(dir)
	if err != nil {
		return err
	}
	had := len(names)
	for i, d := range s.AllDisks() {
		path := Path(dir, s, i)
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && !d.ReadOnly && !slices.Contains(names, filepath.Base(path)) {
			names = append(names, filepath.Base(path))
		}
	}
	if len(names) == had {
		return nil
	}
	if err := durable.WriteFile(filepath.Join(dir, preseedFile), []byte(strings.Join(names, "\n")+"\n"), 0o600); err != nil {
		return fmt.Errorf("write the guest's directory: %w", err)
	}
	return nil
}

func readPreseed(dir string) ([]string, error) {
	path := filepath.Join(dir, preseedFile)
	b, info, err := hostfile.ReadSmall(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	if err == nil {
		err = checkNotPlanted(path, info)
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(strings.Fields(string(b)), func(name string) bool { return name != filepath.Base(name) || filepath.Ext(name) != ".raw" }), nil
}

// KeepPreseed turns preseeded disks into an ordinary copy.
func KeepPreseed(dir string) error {
	if names, err := readPreseed(dir); err != nil || len(names) == 0 {
		return err
	}
	if err := os.Remove(filepath.Join(dir, preseedFile)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// isPartial reports whether a disk has nothing to start from: it is being overwritten, or is still empty.
func isPartial(path string) (bool, error) {
	m, err := parseMarker(path)
	if errors.Is(err, fs.ErrNotExist) {
		data, err := hasData(path)
		return !data, err
	}
	if errors.Is(err, errDamaged) {
		return false, nil
	}
	return m.State == "inconsistent", err
}

// isPartialPreseed reports whether a disk is only an incomplete preseeded copy.
func isPartialPreseed(path string) bool {
	names, _ := readPreseed(filepath.Dir(path)) // if in doubt, it is not
	is, err := isPartial(path)
	return is && err == nil && slices.Contains(names, filepath.Base(path))
}

// DiscardPreseed deletes what an abandoned move created in a guest's directory, and the directory if it is then empty.
// A complete copy is kept. No process may have the disks open.
func DiscardPreseed(dir string) error {
	names, err := readPreseed(dir)
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		is, err := isPartial(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if !is {
			return KeepPreseed(dir)
		}
	}
	// Delete the disks before their markers: a disk without a marker would be taken for an image.
	if err := removeAll(dir, func(name string) bool { return slices.Contains(names, strings.TrimSuffix(name, cbt.Suffix)) }); err != nil {
		return err
	}
	others := false // disks that were here before
	err = removeAll(dir, func(name string) bool {
		ours := slices.ContainsFunc(names, func(disk string) bool { return strings.Contains(name, disk+markerSuffix) })
		others = others || !ours && IsMark(name)
		return ours
	})
	if err == nil && !others {
		err = removeAll(dir, func(name string) bool {
			return slices.Contains([]string{Journal(""), changesFile, cbt.ReplacedFile, undolog.FileName, recreatedFile, createdFile}, name) || strings.HasPrefix(name, ConsoleLog(""))
		})
	}
	if err == nil {
		err = KeepPreseed(dir)
	}
	if err == nil && unix.Rmdir(dir) == nil { // fails if it holds an operator's files or is a mount point
		err = durable.SyncDir(filepath.Dir(dir))
	}
	return err
}

// removeAll durably deletes the files in dir that which selects.
func removeAll(dir string, which func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !which(e.Name()) {
			continue
		}
		if err := volume.Remove(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return durable.SyncDir(dir)
}
