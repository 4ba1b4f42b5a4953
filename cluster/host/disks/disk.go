// Package disks looks after a host's copies of guests' disks: one directory for each guest, with its disks, their marks and what its process
// writes beside them.
//
// The disks themselves are the data plane's. This package makes their directory, reads the marks by which a host knows what its copy is worth,
// and puts aside what no guest may use any more: the disks of a deleted guest, and an image in whose place a replica is filled. It deletes
// nothing but what a trial has left, saved memory that nobody will resume, the disks that a restore replaces (Staged), and those of a move that was
// given up (DiscardAhead).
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

// The daemon's notes in a guest's directory hold a number each.
const (
	createdFile = "created" // for which guest of its name the directory is (Assignment.Created)
	madeFile    = "made"    // reconcile.Disk.Made
)

// trialFile marks the directory of a trial's disks: they are nobody's.
const trialFile = "trial"

// Journal is the file in a guest's directory to which its replica writes first.
func Journal(dir string) string { return filepath.Join(dir, "journal") }

// ConsoleLog is the file in a guest's directory that has the text of its console.
func ConsoleLog(dir string) string { return filepath.Join(dir, "console.log") }

// Created says for which guest of its name a directory is (Assignment.Created); 0: there is no directory, or no process has used it yet.
func Created(dir string) (uint64, error) { return readNumber(dir, createdFile) }

// readNumber reads one of the notes in a guest's directory; 0: it is not there.
func readNumber(dir, note string) (uint64, error) {
	path := filepath.Join(dir, note)
	b, info, err := hostfile.ReadSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if err := notPlanted(path, info); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	return n, nil
}

// notPlanted refuses a file in a guest's directory that the guest's process has made.
func notPlanted(path string, info fs.FileInfo) error {
	user, err := Group(filepath.Dir(path)) // which is the guest's user, who may write there
	if st, ok := info.Sys().(*syscall.Stat_t); err == nil && ok && user != 0 && st.Uid == user {
		return fmt.Errorf("%s was unexpectedly written by the guest's process: treat the guest as compromised, and inspect the file before you remove it", path)
	}
	return err
}

func writeNumber(dir, note string, n uint64) error {
	if err := durable.WriteFile(filepath.Join(dir, note), fmt.Appendln(nil, n), 0o600); err != nil {
		return fmt.Errorf("write the guest's directory: %w", err)
	}
	return nil
}

// Group is the group of a file. That of a guest's directory is the number of the user as which the guest's process runs.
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

// makeDir makes dir the directory of a guest.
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
		if len(a.Unproven) > 0 { // somebody's marker is looked for, and this host may have lost it
			if err := writeNumber(dir, madeFile, uint64(a.Term)); err != nil {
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

// Prepare makes the directory of a guest's disks. What an earlier guest of the same name has left is put aside, never used. The disks that are
// not there yet are made by the data plane.
func Prepare(cfg *config.Config, a raftstate.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	if err := makeDir(cfg, a, dir); err != nil {
		return err
	}
	if err := volume.Relocate(dir, cfg.StorageRoots(), true); err != nil {
		return err
	}
	for i, d := range a.Spec.AllDisks() {
		number, _ := a.Spec.DiskNumber(i)
		if err := clearPlace(Path(dir, a.Spec, i), d); err != nil {
			return err
		}
		if path := Path(dir, a.Spec, i); vacant(path) {
			if _, err := cfg.StorageDir(d.Storage); err != nil { // the link stays until there is a place for another file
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
		if err := resize(Path(dir, a.Spec, i), number, d); err != nil {
			return err
		}
	}
	return nil
}
