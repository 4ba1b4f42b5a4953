package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
)

// A renamed guest's directory moves in two atomic steps, Park and Unpark, so that guests can exchange their names while
// a host is down. Its volumes on named storage stay where they are.

// parkedPrefix is followed by the guest's Assignment.Created. No guest's name has a dot.
const parkedPrefix = ".renamed-"

func parkedDir(cfg *config.Config, created uint64) string {
	return cfg.GuestDir(fmt.Sprint(parkedPrefix, created))
}

func isParked(cfg *config.Config, created uint64) (bool, error) {
	_, err := os.Lstat(parkedDir(cfg, created))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Claim records the owner of a directory that no process has used yet, so that imported images follow a rename.
func Claim(cfg *config.Config, a raftstate.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if created, err := Created(dir); err != nil || created != 0 {
		return err
	}
	return writeNumber(dir, createdFile, a.Created)
}

// Park vacates the directory of a guest's former name.
func Park(cfg *config.Config, former string, created uint64) error {
	return durable.Rename(cfg.GuestDir(former), parkedDir(cfg, created))
}

// Unpark gives a parked directory its guest's name, and reports whether there was one. Other files of that name are set
// aside.
func Unpark(cfg *config.Config, a raftstate.Assignment) (bool, error) {
	if parked, err := isParked(cfg, a.Created); !parked {
		return false, err
	}
	dir := cfg.GuestDir(a.Guest)
	occupant, err := Created(dir)
	if err == nil {
		err = SetAside(cfg, a.Guest, occupant)
	}
	if err == nil {
		err = durable.Rename(parkedDir(cfg, a.Created), dir)
	}
	return err == nil, err
}

// Parked returns the Assignment.Created of each parked directory.
func Parked(cfg *config.Config) (all []uint64) {
	paths, _ := filepath.Glob(cfg.GuestDir(parkedPrefix + "*")) // the pattern is valid
	for _, path := range paths {
		if created, err := strconv.ParseUint(strings.TrimPrefix(filepath.Base(path), parkedPrefix), 10, 64); err == nil {
			all = append(all, created)
		}
	}
	return all
}

// SetAsideParked is SetAside for a guest that was deleted before its directory got its new name.
func SetAsideParked(cfg *config.Config, created uint64) error {
	return setAside(cfg, parkedDir(cfg, created), "renamed", created)
}
