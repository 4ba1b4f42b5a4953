package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// deletedDir returns the directory that holds the disks of deleted guests.
func deletedDir(cfg *config.Config) string { return filepath.Join(cfg.StateDir, "deleted") }

// Deleted returns the disk files that the last deleted guest of that name left on this host, by disk name (see Name).
func Deleted(cfg *config.Config, guest string) map[string]string {
	var last uint64
	files := map[string]string{}
	all, _ := filepath.Glob(filepath.Join(deletedDir(cfg), guest+"-*", "*.raw"))
	for _, path := range all {
		number, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), guest+"-"), ".")
		created, err := strconv.ParseUint(number, 10, 64)
		if err != nil || created < last { // on error it belongs to a guest whose name has this one as a prefix
			continue
		}
		if created > last {
			clear(files)
		}
		last, files[strings.TrimSuffix(filepath.Base(path), ".raw")] = created, path
	}
	return files
}

// SetAside moves a deleted guest's disks to where they stay unused until an operator removes them. A trial's disks are
// deleted.
func SetAside(cfg *config.Config, guest string, created uint64) error {
	return setAside(cfg, cfg.GuestDir(guest), guest, created)
}

func setAside(cfg *config.Config, dir, guest string, created uint64) error {
	_ = DiscardPreseed(dir) // whatever remains is set aside with the rest
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, trialFile)); err == nil {
		if err := volume.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the disks of the test guest %s: %w", guest, err)
		}
		return nil
	}
	if err := RemoveMemory(dir, ^raftstate.Term(0)); err != nil {
		return fmt.Errorf("remove the saved memory of the deleted guest %s: %w", guest, err)
	}
	aside := deletedDir(cfg)
	if err := durable.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	to, err := durable.Unused(func(n int) string {
		name := fmt.Sprintf("%s-%d", guest, created)
		if n > 1 {
			name += fmt.Sprintf(".%d", n-1)
		}
		return filepath.Join(aside, name)
	})
	if err == nil {
		err = durable.Rename(dir, to)
	}
	if err != nil {
		return fmt.Errorf("move the disks of the deleted guest %s to %s: %w", guest, aside, err)
	}
	// After an error the volumes stay where they are, and the links still point to them.
	_ = CleanMoves(to)
	_ = volume.SetAside(to, filepath.Base(to))
	return nil
}

// Leftover is a folder with the disks or the snapshots of a deleted guest.
type Leftover struct{ Guest, Dir string }

var leftoverName = regexp.MustCompile(`^(.+)-\d+(?:\.\d+|\.snapshots)?$`)

// Leftovers lists what deleted guests have left on this host.
func Leftovers(cfg *config.Config) (all []Leftover) {
	entries, _ := os.ReadDir(deletedDir(cfg)) // there is none until a guest is deleted
	for _, e := range entries {
		if m := leftoverName.FindStringSubmatch(e.Name()); m != nil && e.IsDir() {
			all = append(all, Leftover{m[1], filepath.Join(deletedDir(cfg), e.Name())})
		}
	}
	return all
}

// Files lists its files, and its links to volumes. Other links lead to an operator's files or devices.
func (l Leftover) Files() (paths []string) {
	_ = filepath.WalkDir(l.Dir, func(path string, e fs.DirEntry, err error) error {
		if _, isVolume := volume.Of(path); err == nil && (isVolume || e.Type().IsRegular()) {
			paths = append(paths, path)
		}
		return nil // it may be removed meanwhile
	})
	return paths
}

// Purge deletes the folder and its volumes.
func (l Leftover) Purge() error {
	for _, path := range l.Files() {
		if _, isVolume := volume.Of(path); isVolume {
			if err := volume.Remove(path); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(l.Dir)
}
