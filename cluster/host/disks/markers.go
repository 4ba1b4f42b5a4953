package disks

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/storage/volume"
)

// markerSuffix is part of the names of disk markers (replica/diskstate), and of temporary files that a crash left while
// writing one.
const markerSuffix = ".mark"

// IsMark reports whether name is that of a disk marker. The guest's process writes these files.
func IsMark(name string) bool { return strings.Contains(name, markerSuffix) }

// Read reads the markers of this host's copy of a guest's disks. A marker (replica/diskstate) is a JSON file; an
// invalid one forbids using the disk.
func Read(cfg *config.Config, a raftstate.Assignment) reconcile.Disk {
	dir := cfg.GuestDir(a.Guest)
	created, err := Created(dir)
	made, madeErr := readNumber(dir, recreatedFile)
	switch err := errors.Join(err, madeErr); {
	case err != nil:
		return reconcile.Disk{ReadError: err.Error()}
	case created != a.Created && created != 0:
		return reconcile.Disk{} // an earlier guest of this name; Prepare moves it away
	}
	// Every host that has run a process of the guest has had a directory (Prepare).
	lost := created == 0
	rank := map[string]int{"": 0, "current": 1, "outdated": 2, "inconsistent": 3}
	var worst reconcile.Disk
	added, missing := ^raftstate.Term(0), false // for disks that were added later and have no copy here
	first, changedInUse := true, false
	var absent string // reconcile.Disk.Missing
	var own []string  // the guest's writable disks, without the firmware's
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
		v := readMarker(path)
		if v.ReadError != "" {
			return v
		}
		if _, is := a.Spec.DiskNumber(i); is {
			own = append(own, path)
		}
		lost, absent, changedInUse = lost || v.Lost, cmp.Or(absent, v.Missing), changedInUse || v.ChangedInUse
		if first || rank[v.State] > rank[worst.State] {
			v.Term = min(v.Term, orMax(first, worst.Term))
			worst = v
		} else {
			worst.Term = min(worst.Term, v.Term)
		}
		first = false
	}
	if worst.Term > added {
		// The guest was about to run here with that disk, or has done so. A missing file then means data loss.
		worst.Term, lost = added, lost || missing
	}
	worst.Lost, worst.Recreated, worst.Missing, worst.ChangedInUse = lost, raftstate.Term(made), absent, changedInUse
	if absent != "" && !volume.Together(own) {
		worst.State = "inconsistent" // the disks are from different points in time
	}
	if worst.State == "inconsistent" && !lost {
		worst.Previous = previous(dir, a.Spec)
	}
	worst.Modified = a.CleanStop.Term != 0 && worst.Term == a.CleanStop.Term && modified(dir, a.Spec)
	if a.Term == 0 {
		images, _ := Images(cfg, a.Guest, a.Spec) // a start or a copy reports the error
		worst.Imported = len(images) > 0
	}
	return worst
}

// modified reports whether a disk file is newer than its marker. It skips block devices, which have no such time, and
// the firmware's disk, whose time changes when it is opened, unless a shorter file has replaced that.
func modified(dir string, s raftstate.Spec) bool {
	for i, d := range s.AllDisks() {
		_, isData := s.DiskNumber(i)
		disk, err := os.Stat(Path(dir, s, i))
		mark, markErr := os.Stat(Path(dir, s, i) + markerSuffix)
		if err == nil && markErr == nil && disk.Mode().IsRegular() && disk.ModTime().After(mark.ModTime()) && (isData || uint64(disk.Size()) < d.SizeBytes) {
			return true
		}
	}
	return false
}

func orMax(none bool, t raftstate.Term) raftstate.Term {
	if none {
		return ^raftstate.Term(0)
	}
	return t
}

// marker is the part of replica/diskstate.Marker that this package needs.
type marker struct {
	Format   int            `json:"format"`
	Guest    string         `json:"guest"`
	State    string         `json:"state"`
	Term     raftstate.Term `json:"term"`
	Since    raftstate.Term `json:"since"`
	Device   string         `json:"device"`
	Plug     uint32         `json:"plug,omitempty"`
	Undo     uint64         `json:"undo,omitempty"`
	Replaced bool           `json:"replaced,omitempty"`
}

// errDamaged means that a marker is invalid.
var errDamaged = errors.New("the disk's state file is damaged")

// parseMarker reads a disk's marker. It returns fs.ErrNotExist if there is none.
func parseMarker(disk string) (m marker, err error) {
	b, _, err := hostfile.ReadSmall(disk + markerSuffix)
	if errors.Is(err, hostfile.ErrNoFile) {
		return m, errDamaged
	}
	if err != nil {
		return m, err
	}
	if json.Unmarshal(b, &m) != nil || m.Format != 1 || m.State != "current" && m.State != "outdated" && m.State != "inconsistent" {
		return marker{}, errDamaged
	}
	return m, nil
}

func readMarker(disk string) reconcile.Disk {
	forbidden := reconcile.Disk{State: "inconsistent", Lost: true}
	m, err := parseMarker(disk)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return reconcile.Disk{}
	case errors.Is(err, errDamaged):
		return forbidden
	case err != nil:
		return reconcile.Disk{ReadError: err.Error()}
	}
	device, err := findDevice(disk)
	if err == nil {
		err = blockdev.CheckSame(disk, m.Device, device)
	}
	if err != nil {
		return reconcile.Disk{ReadError: err.Error()}
	}
	if _, err := os.Stat(disk); errors.Is(err, fs.ErrNotExist) || vacant(disk) {
		if _, owns := volume.Of(disk); owns {
			forbidden.Missing = cmp.Or(volume.Available(disk), fmt.Errorf("the file that %s points to is missing", disk)).Error()
		}
		return forbidden // the marker describes a file that is gone
	} else if err != nil {
		return reconcile.Disk{ReadError: err.Error()}
	}
	d := reconcile.Disk{State: m.State, Term: m.Term}
	if err := volume.Verify(disk); errors.Is(err, volume.ErrMismatch) {
		if d.Missing = err.Error(); errors.Is(err, volume.ErrChangedInUse) {
			d.State, d.ChangedInUse = "inconsistent", true
		}
	} else if err != nil {
		return reconcile.Disk{ReadError: err.Error()}
	}
	if d.Missing != "" || m.Replaced { // the marker is that of another file
		if d.Term, d.Lost = 0, true; d.State == "current" {
			d.State = "outdated"
		}
	}
	return d
}

// writeMarker replaces the marker of a disk that no process has open.
func writeMarker(disk string, m marker) error {
	m.Format = 1
	b, err := json.Marshal(m)
	if err == nil {
		err = durable.Rewrite(disk+markerSuffix, append(b, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the state file of %s: %w", disk, err)
	}
	return nil
}
