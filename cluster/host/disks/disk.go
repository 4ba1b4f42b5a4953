// Package disks manages a host's copies of guests' disks. Each guest has one directory with its disks, their markers
// and the other files of its process.
//
// The data plane owns the disks' content. This package creates the directory, reads the markers that record the state
// of the host's copy, and sets aside what no guest may use any more: the disks of a deleted guest, and an image that a
// replica's disk replaces. It deletes only what a trial has left, saved memory that will never be resumed, the disks
// that a restore replaces (Staged), and those of an abandoned move (DiscardPreseed).
package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/storage/volume"
)

// The daemon's metadata files in a guest's directory. Each holds one number.
const (
	createdFile   = "created" // Assignment.Created of the guest that owns the directory
	recreatedFile = "made"    // reconcile.Disk.Recreated
)

// trialFile marks the directory of a trial, whose disks need not be kept.
const trialFile = "trial"

// Journal returns the path of the replica's journal in a guest's directory.
func Journal(dir string) string { return filepath.Join(dir, "journal") }

// ConsoleLog returns the path of the console log in a guest's directory.
func ConsoleLog(dir string) string { return filepath.Join(dir, "console.log") }

// Created returns the Assignment.Created of the guest that owns dir. It returns 0 if dir does not exist, or no process
// has used it yet.
func Created(dir string) (uint64, error) { return readNumber(dir, createdFile) }

// readNumber reads a metadata file in a guest's directory. It returns 0 if the file does not exist.
func readNumber(dir, name string) (uint64, error) {
	path := filepath.Join(dir, name)
	b, info, err := hostfile.ReadSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if err := checkNotPlanted(path, info); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	return n, nil
}

// checkNotPlanted returns an error if a file in a guest's directory was created by the guest's process.
func checkNotPlanted(path string, info fs.FileInfo) error {
	user, err := Group(filepath.Dir(path)) // this is the guest's UID, which may write there
	if st, ok := info.Sys().(*syscall.Stat_t); err == nil && ok && user != 0 && st.Uid == user {
		return fmt.Errorf("%s was unexpectedly written by the guest's process: treat the guest as compromised, and inspect the file before you remove it", path)
	}
	return err
}

func writeNumber(dir, name string, n uint64) error {
	if err := durable.WriteFile(filepath.Join(dir, name), fmt.Appendln(nil, n), 0o600); err != nil {
		return fmt.Errorf("write the guest's directory: %w", err)
	}
	return nil
}

// Group returns a file's GID. That of a guest's directory is also the UID of the guest's process.
func Group(path string) (uint32, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return 0, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	return st.Gid, nil
}

// makeDir creates dir as the directory of guest a, after setting aside that of an earlier guest of the same name.
func makeDir(cfg *config.Config, a raftstate.Assignment, dir string) error {
	created, err := Created(dir)
	if err != nil {
		return fmt.Errorf("identify the owner of the disks: %w", err)
	}
	if created != 0 && created != a.Created {
		if err := SetAside(cfg, a.Guest, created); err != nil {
			return err
		}
	}
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create the guest's directory: %w", err)
	}
	if created != a.Created {
		if len(a.Unproven) > 0 { // a marker is being sought, and this host may have lost it
			if err := writeNumber(dir, recreatedFile, uint64(a.Term)); err != nil {
				return err
			}
		}
		if err := writeNumber(dir, createdFile, a.Created); err != nil {
			return err
		}
	}
	if a.IsTrial() {
		if err := durable.WriteFile(filepath.Join(dir, trialFile), nil, 0o600); err != nil {
			return fmt.Errorf("write the guest's directory: %w", err)
		}
	}
	return nil
}

// Prepare creates the directory of a guest's disks. Files of an earlier guest of the same name are set aside, never
// used. The data plane creates the disks that don't exist yet.
func Prepare(cfg *config.Config, a raftstate.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	if err := makeDir(cfg, a, dir); err != nil {
		return err
	}
	if err := volume.Relocate(dir, cfg.StorageRoots(), true); err != nil {
		return err
	}
	for i, d := range a.Spec.AllDisks() {
		number, isData := a.Spec.DiskNumber(i)
		if err := setAsideStale(Path(dir, a.Spec, i), d); err != nil {
			return err
		}
		if path := Path(dir, a.Spec, i); vacant(path) {
			if _, err := cfg.StorageDir(d.Storage); err != nil { // keep the link until there is a place for a new file
				return fmt.Errorf("disk %d: %w", number, err)
			}
			if err := volume.Remove(path); err != nil {
				return err
			}
		}
		if device, err := Device(cfg, a.Guest, a.Spec, i); err != nil {
			return fmt.Errorf("disk %d: %w", number, err)
		} else if device != nil {
			continue
		}
		if !isData && a.NeverRan() {
			if err := padFirmware(Path(dir, a.Spec, i), d); err != nil {
				return err
			}
		}
		if err := resize(Path(dir, a.Spec, i), number, d); err != nil {
			return err
		}
	}
	return nil
}
