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

// aheadFile names the disks that are in a guest's directory only because its replica is to move here, one a line. It is written before they are made,
// and removed after them. What was there before the move is never among them: an old copy, an image, a link to a device.
const aheadFile = "ahead"

// NoteAhead comes between Prepare and the start of a process that is to take a copy ahead.
func NoteAhead(dir string, s raftstate.Spec) error {
	names, err := readAhead(dir)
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
	if err := durable.WriteFile(filepath.Join(dir, aheadFile), []byte(strings.Join(names, "\n")+"\n"), 0o600); err != nil {
		return fmt.Errorf("write the guest's directory: %w", err)
	}
	return nil
}

func readAhead(dir string) ([]string, error) {
	path := filepath.Join(dir, aheadFile)
	b, info, err := hostfile.ReadSmall(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	if err == nil {
		err = notPlanted(path, info)
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(strings.Fields(string(b)), func(name string) bool { return name != filepath.Base(name) || filepath.Ext(name) != ".raw" }), nil
}

// KeepAhead says that disks which were copied ahead are a copy like any other from now on.
func KeepAhead(dir string) error {
	if names, err := readAhead(dir); err != nil || len(names) == 0 {
		return err
	}
	if err := os.Remove(filepath.Join(dir, aheadFile)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// partial says that a disk has nothing that anybody could start from: it is being overwritten, or still empty.
func partial(path string) (bool, error) {
	m, err := parseMark(path)
	if errors.Is(err, fs.ErrNotExist) {
		data, err := hasData(path)
		return !data, err
	}
	if errors.Is(err, errDamaged) {
		return false, nil
	}
	return m.State == "inconsistent", err
}

// onlyAhead says that a disk is nothing but a copy ahead that has not become whole.
func onlyAhead(path string) bool {
	names, _ := readAhead(filepath.Dir(path)) // in doubt it is not
	is, err := partial(path)
	return is && err == nil && slices.Contains(names, filepath.Base(path))
}

// DiscardAhead deletes what a move that was given up has made in a guest's directory, and the directory if it has nothing else. A copy that has become
// whole stays. No process has the disks.
func DiscardAhead(dir string) error {
	names, err := readAhead(dir)
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		is, err := partial(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if !is {
			return KeepAhead(dir)
		}
	}
	// The disks go before their marks: without its mark a disk would pass for an image.
	if err := removeAll(dir, func(name string) bool { return slices.Contains(names, strings.TrimSuffix(name, cbt.Suffix)) }); err != nil {
		return err
	}
	others := false // disks that were here before
	err = removeAll(dir, func(name string) bool {
		ours := slices.ContainsFunc(names, func(disk string) bool { return strings.Contains(name, disk+markSuffix) })
		others = others || !ours && IsMark(name)
		return ours
	})
	if err == nil && !others {
		err = removeAll(dir, func(name string) bool {
			return slices.Contains([]string{Journal(""), changesFile, cbt.ReplacedFile, undolog.FileName, madeFile, createdFile}, name) || strings.HasPrefix(name, ConsoleLog(""))
		})
	}
	if err == nil {
		err = KeepAhead(dir)
	}
	if err == nil && unix.Rmdir(dir) == nil { // else it has an operator's files, or is a mount point
		err = durable.SyncDir(filepath.Dir(dir))
	}
	return err
}

// removeAll deletes some files of a directory, durably.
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
