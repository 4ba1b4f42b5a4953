// Package disks looks after a host's copies of guests' disks: one directory for each guest, with its disks, their marks and what its process
// writes beside them.
//
// The disks themselves are the data plane's. This package makes their directory, reads the marks by which a host knows what its copy is worth,
// and puts aside what no guest may use any more: the disks of a deleted guest, and an image in whose place a replica is filled. It deletes
// nothing but what a trial has left, saved memory that nobody will resume, the disks that a restore replaces (Staged), and those of a move that was
// given up (DiscardAhead).
package disks

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/keeper/plan"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/blockdev"
	"github.com/pollux-ha/pollux/internal/base/cbt"
	"github.com/pollux-ha/pollux/internal/base/durable"
	"github.com/pollux-ha/pollux/internal/base/hostfile"
	"github.com/pollux-ha/pollux/internal/base/volume"
)

// The daemon's notes in a guest's directory hold a number each.
const (
	createdFile = "created" // for which guest of its name the directory is (Assignment.Created)
	madeFile    = "made"    // plan.Disk.Made
)

// trialFile marks the directory of a trial's disks: they are nobody's.
const trialFile = "trial"

// markSuffix is in the names of marks (replica/mark), and in those of files that a crash has left in the midst of writing one.
const markSuffix = ".mark"

// Path is the file of disk i of Spec.AllDisks in a guest's directory. The firmware's is called vars.raw.
func Path(dir string, s pact.Spec, i int) string {
	if number, own := s.DiskNumber(i); own {
		return ownPath(dir, number)
	}
	return filepath.Join(dir, "vars.raw")
}

func ownPath(dir string, number int) string {
	return filepath.Join(dir, fmt.Sprintf("disk%d.raw", number))
}

// Paths are the files of all disks of Spec.AllDisks.
func Paths(dir string, s pact.Spec) (paths []string) {
	for i := range s.AllDisks() {
		paths = append(paths, Path(dir, s, i))
	}
	return paths
}

// IsMark says whether a file of that name is the mark of a disk. The guest's process writes marks.
func IsMark(name string) bool { return strings.Contains(name, markSuffix) }

// Journal is the file in a guest's directory to which its replica writes first.
func Journal(dir string) string { return filepath.Join(dir, "journal") }

// ConsoleLog is the file in a guest's directory that has the text of its console.
func ConsoleLog(dir string) string { return filepath.Join(dir, "console.log") }

// Read reads the marks beside this host's copy of a guest's disks. A mark (replica/mark) is a JSON file; one that can't be understood forbids
// to use the disk.
func Read(cfg *config.Config, a pact.Assignment) plan.Disk {
	dir := cfg.GuestDir(a.Guest)
	created, err := Created(dir)
	made, madeErr := readNumber(dir, madeFile)
	switch err := errors.Join(err, madeErr); {
	case err != nil:
		return plan.Disk{Unread: err.Error()}
	case created != a.Created && created != 0:
		return plan.Disk{} // an earlier guest of this name; Prepare moves it away
	}
	// Whoever has had a process here has had a directory (Prepare).
	lost := created == 0
	rank := map[string]int{"": 0, "current": 1, "outdated": 2, "inconsistent": 3}
	var worst plan.Disk
	added, missing := ^pact.Term(0), false // of disks that were added later, and have no copy here
	first := true
	for i, d := range a.Spec.AllDisks() {
		if d.ReadOnly {
			continue
		}
		path := Path(dir, a.Spec, i)
		if d.Since > 0 && !hasCopy(path, d) {
			_, err := os.Stat(path)
			added, missing = min(added, d.Since), missing || errors.Is(err, fs.ErrNotExist)
			continue
		}
		v := readMark(path)
		if v.Unread != "" {
			return v
		}
		lost = lost || v.Lost
		if first || rank[v.State] > rank[worst.State] {
			v.Term = min(v.Term, orMax(first, worst.Term))
			worst = v
		} else {
			worst.Term = min(worst.Term, v.Term)
		}
		first = false
	}
	if worst.Term > added {
		// The guest was about to run here with that disk, or has run with it. Then a missing file is a loss.
		worst.Term, lost = added, lost || missing
	}
	worst.Lost, worst.Made = lost, pact.Term(made)
	if worst.State == "inconsistent" && !lost {
		worst.Previous = previous(dir, a.Spec)
	}
	worst.Modified = a.CleanStop.Term != 0 && worst.Term == a.CleanStop.Term && modified(dir, a.Spec)
	return worst
}

// modified reports that a disk file is newer than its mark. Block devices have no such time, and opening the firmware's disk changes it.
func modified(dir string, s pact.Spec) bool {
	for number := range s.Disks {
		disk, err := os.Stat(ownPath(dir, number))
		mark, markErr := os.Stat(ownPath(dir, number) + markSuffix)
		if err == nil && markErr == nil && disk.Mode().IsRegular() && disk.ModTime().After(mark.ModTime()) {
			return true
		}
	}
	return false
}

// hasCopy says whether there is a copy of a disk that the guest got later. An earlier disk of the same number may have left its own.
func hasCopy(path string, d pact.DiskSpec) bool {
	m, err := parseMark(path)
	return err != nil && !errors.Is(err, fs.ErrNotExist) || err == nil && (max(m.Term, m.Since) > d.Since || d.Plug != 0 && m.Plug == d.Plug)
}

func orMax(none bool, t pact.Term) pact.Term {
	if none {
		return ^pact.Term(0)
	}
	return t
}

// written is what this package needs of a mark (replica/mark.Mark).
type written struct {
	Format int       `json:"format"`
	Guest  string    `json:"guest"`
	State  string    `json:"state"`
	Term   pact.Term `json:"term"`
	Since  pact.Term `json:"since"`
	Device string    `json:"device"`
	Plug   uint32    `json:"plug,omitempty"`
	Undo   uint64    `json:"undo,omitempty"`
}

// errDamaged says that a mark can't be understood.
var errDamaged = errors.New("the disk's state file is damaged")

// parseMark reads the mark of a disk; fs.ErrNotExist: there is none.
func parseMark(disk string) (m written, err error) {
	b, _, err := hostfile.ReadSmall(disk + markSuffix)
	if errors.Is(err, hostfile.ErrNoFile) {
		return m, errDamaged
	}
	if err != nil {
		return m, err
	}
	if json.Unmarshal(b, &m) != nil || m.Format != 1 || m.State != "current" && m.State != "outdated" && m.State != "inconsistent" {
		return written{}, errDamaged
	}
	return m, nil
}

func readMark(disk string) plan.Disk {
	forbidden := plan.Disk{State: "inconsistent", Lost: true}
	m, err := parseMark(disk)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return plan.Disk{}
	case errors.Is(err, errDamaged):
		return forbidden
	case err != nil:
		return plan.Disk{Unread: err.Error()}
	}
	device, err := findDevice(disk)
	if err == nil {
		err = blockdev.Same(disk, m.Device, device)
	}
	if err != nil {
		return plan.Disk{Unread: err.Error()}
	}
	if _, err := os.Stat(disk); errors.Is(err, fs.ErrNotExist) || vacant(disk) {
		return forbidden // the mark speaks of a file that is gone
	} else if err != nil {
		return plan.Disk{Unread: err.Error()}
	}
	return plan.Disk{State: m.State, Term: m.Term}
}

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
func makeDir(cfg *config.Config, a pact.Assignment, dir string) error {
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
func Prepare(cfg *config.Config, a pact.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	if err := makeDir(cfg, a, dir); err != nil {
		return err
	}
	for i, d := range a.Spec.AllDisks() {
		number, _ := a.Spec.DiskNumber(i)
		if err := clearPlace(Path(dir, a.Spec, i), d); err != nil {
			return err
		}
		if path := Path(dir, a.Spec, i); vacant(path) {
			if err := volume.Remove(path); err != nil {
				return err
			}
		}
		if device, err := Device(cfg, a.Guest, a.Spec, i); err != nil {
			return fmt.Errorf("disk %d: %w", number, err)
		} else if device != nil {
			continue
		}
		info, err := os.Stat(Path(dir, a.Spec, i))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("inspect disk %d: %w", number, err)
		}
		switch have, want := uint64(info.Size()), d.SizeBytes; {
		case have > want:
			return fmt.Errorf("%s has %d bytes, but the guest's disk %d needs %d: put a file of that size there", Path(dir, a.Spec, i), have, number, want)
		case cutOff(Path(dir, a.Spec, i), d, have):
			return fmt.Errorf("%s has %d bytes, the guest's disk %d has %d: the file was truncated; restore it", Path(dir, a.Spec, i), have, number, want)
		case have < want:
			// A disk that was made larger, an image that an operator has put there for the first start, or a file that was just being made.
			if err := os.Truncate(Path(dir, a.Spec, i), int64(want)); err != nil {
				return fmt.Errorf("grow disk %d to its size: %w", number, err)
			}
			if a.Runs() {
				_ = os.Chtimes(Path(dir, a.Spec, i), time.Time{}, info.ModTime()) // it tells people how old an outdated copy is
			}
		}
	}
	return nil
}

// cutOff says whether a disk's file of a size has lost its end.
func cutOff(path string, d pact.DiskSpec, have uint64) bool {
	return have < d.SizeBytes && (d.ReadOnly || readMark(path).State != "") && !slices.Contains(d.Grown, have)
}

// clearPlace puts aside what an earlier disk of the same number has left in the place of one that the guest got later.
func clearPlace(path string, d pact.DiskSpec) error {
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

// deletedDir has the disks of deleted guests.
func deletedDir(cfg *config.Config) string { return filepath.Join(cfg.StateDir, "deleted") }

// Deleted finds the disks that the last deleted guest of a name has left on this host: their files, by the disks' Names.
func Deleted(cfg *config.Config, guest string) map[string]string {
	var last uint64
	files := map[string]string{}
	all, _ := filepath.Glob(filepath.Join(deletedDir(cfg), guest+"-*", "*.raw"))
	for _, path := range all {
		number, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), guest+"-"), ".")
		created, err := strconv.ParseUint(number, 10, 64)
		if err != nil || created < last { // err: it is of a guest whose name begins like this one's
			continue
		}
		if created > last {
			clear(files)
		}
		last, files[strings.TrimSuffix(filepath.Base(path), ".raw")] = created, path
	}
	return files
}

// SetAside moves a deleted guest's disks to a place where nothing uses them, until an operator removes them. Those of a trial are deleted.
func SetAside(cfg *config.Config, guest string, created uint64) error {
	dir := cfg.GuestDir(guest)
	_ = DiscardAhead(dir) // what that leaves is put aside with the rest
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, trialFile)); err == nil {
		if err := volume.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the disks of the test guest %s: %w", guest, err)
		}
		return nil
	}
	if err := RemoveMemory(dir, ^pact.Term(0)); err != nil {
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
	// After an error the volumes stay where they are, and the links still lead to them.
	_ = CleanMoves(to)
	_ = volume.SetAside(to, filepath.Base(to))
	return nil
}
