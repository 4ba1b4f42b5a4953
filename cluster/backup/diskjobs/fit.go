package diskjobs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/mac"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// Limits of a snapshot's note, in bytes, and of how long it is kept.
const (
	MaxNote = 200
	MaxKeep = hostinfo.MaxKeep
)

// Check validates a request, whose names become parts of paths.
func (o Request) Check() error {
	var errs []error
	for _, guest := range slices.Compact([]string{cmp.Or(o.From.FormerName, o.From.Guest), o.From.Guest, o.Guest}) {
		if !raftstate.ValidGuestName(guest) {
			errs = append(errs, names.Guest(guest))
		}
	}
	if o.From.Snapshot != "" {
		errs = append(errs, names.Snapshot(o.From.Snapshot))
	}
	if o.From.Standby != "" {
		errs = append(errs, names.Site(o.From.Standby))
	}
	if o.Kind == hostinfo.JobSnapshot {
		errs = append(errs, names.Snapshot(o.Snapshot))
	}
	if dir := o.From.Directory; dir != "" && backupplan.CheckTarget(dir) != nil {
		errs = append(errs, fmt.Errorf("%s is not a normalized absolute path of a directory on a host", textfmt.Shell(dir)))
	}
	if o.Storage != "" {
		errs = append(errs, names.Storage(o.Storage))
	}
	if o.From.Backup < 0 {
		errs = append(errs, errors.New("backup numbers start at 1"))
	}
	if len(o.Note) > MaxNote {
		errs = append(errs, fmt.Errorf("the note has %d bytes; the limit is %d", len(o.Note), MaxNote))
	}
	if o.Keep < 0 || o.Keep > MaxKeep {
		errs = append(errs, fmt.Errorf("a snapshot can be kept for up to %d days, or until it is deleted", MaxKeep/(24*time.Hour)))
	}
	if o.ID != "" && !raftstate.ValidGuestName(o.ID) {
		errs = append(errs, errors.New("invalid job ID"))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return nil
}

// Found describes what an Origin holds on a host.
type Found struct {
	Backup      int                      `json:"backup,omitempty"` // its number
	Time        time.Time                `json:"time,omitzero"`    // zero for the guest's current disks
	Description *backupstore.Description `json:"description,omitempty"`
	Disks       map[string]uint64        `json:"disks,omitempty"` // their sizes, by disks.Name
	DataBytes   uint64                   `json:"data_bytes,omitempty"`
	// Storage has the named storage that a copy of each disk goes to, and Named the space that this takes besides DataBytes.
	Storage map[string]string `json:"storage,omitempty"`
	Named   space.Needs       `json:"named,omitempty"`
	// Warnings are for the operator.
	Warnings []string `json:"warnings,omitempty"`
	// Reflink is true if the disks can be cloned. DataBytes then counts only what is still copied.
	Reflink bool `json:"reflink,omitempty"`
	// FullCopyReason explains why a guest's current disks can't be cloned.
	FullCopyReason string `json:"full_copy_reason,omitempty"`
	// Memory is true for a snapshot with the guest's memory. MemoryBytes is the space that this takes, or 0 if it can't
	// be read.
	Memory      bool   `json:"memory,omitempty"`
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	// Restores and Snapshots are the host's space budgets for each.
	Restores  space.Budget `json:"restores"`
	Snapshots space.Budget `json:"snapshots"`

	// Point is the ID of the backup or snapshot, and Points are those in a directory.
	Point  string               `json:"point,omitempty"`
	Points []restorepoint.Point `json:"points,omitempty"`
	// KnowsPoints is always set. Until level 6: without it, a member does not use restore points on this host.
	KnowsPoints bool `json:"knows_points,omitempty"`
	// Index is the Raft log index after an Import.
	Index uint64 `json:"index,omitempty"`
	// Undo is the progress of a subjob.
	Undo hostinfo.DiskJob `json:"undo,omitzero"`
}

// CheckFit returns an error if these disks can't be restored onto a guest. notes lists differences that may surprise
// the user.
func (f Found) CheckFit(s raftstate.Spec) (notes []string, err error) {
	if notes, err = f.fitsDisks(s); err != nil {
		return nil, err
	}
	size, found := f.Disks[disks.FirmwareName]
	switch {
	case s.Firmware == "" && found:
		return nil, errors.New("these disks are from a guest that booted through firmware, and this one does not: restore them as a new guest")
	case s.Firmware == "":
	case !found:
		return nil, errors.New("the guest boots through firmware, but these disks are from one that did not: restore them as a new guest")
	case size > s.DiskBytes()[s.FirmwareIndex()]:
		return nil, errors.New("these disks are of a guest with a TPM, and this one has none: add one with `pollux guest set --tpm`, or restore them as a new guest")
	case size < s.DiskBytes()[s.FirmwareIndex()]:
		notes = append(notes, "the guest had no TPM then, and gets an empty one")
	}
	return notes, nil
}

// Needs returns the space that a copy of these disks takes, with memory bytes of saved memory. home is Restores or
// Snapshots.
func (f Found) Needs(home space.Budget, memory uint64) space.Needs {
	return space.Needs{{Budget: home, Bytes: f.DataBytes + memory}}.With(f.Named...)
}

// SnapshotNeeds returns the maximum space that a snapshot of these disks takes.
func (f Found) SnapshotNeeds(o Request, s raftstate.Spec) space.Needs {
	if o.Memory {
		return f.Needs(f.Snapshots, s.MemoryBytes)
	}
	return f.Needs(f.Snapshots, 0)
}

// disksOnlyHint is the advice for a snapshot whose memory is unusable.
const disksOnlyHint = "use `--disks-only` to restore only the snapshot's disks, which are crash-consistent"

// CheckMemoryFit returns an error if a guest can't resume from this memory.
func (f Found) CheckMemoryFit(s raftstate.Spec) error {
	if f.MemoryBytes == 0 || f.Description == nil {
		return errors.New("the snapshot's memory can't be read: " + disksOnlyHint)
	}
	if parts := s.HardwareDifferences(f.Description.Spec); len(parts) > 0 {
		return fmt.Errorf("the snapshot's memory needs the same virtual hardware, which has changed since: %s. Change it back, or %s", strings.Join(parts, ", "), disksOnlyHint)
	}
	return nil
}

// CheckMemorySnapshot returns an error if a host can't take a snapshot with the guest's memory.
func CheckMemorySnapshot(a raftstate.Assignment, host string) error {
	switch {
	case !a.Runs():
		return errors.New("a snapshot with memory needs a running guest: start or resume it, or omit the memory")
	case a.Mirrored:
		return errors.New("the guest is mirrored, so its replica holds no memory: omit the memory, or try again when it is protected in checkpoints mode")
	case a.Mode == raftstate.Protected && host != a.Replica.Host:
		return fmt.Errorf("the memory of a protected guest is taken from its replica, on %s", a.Replica.Host)
	}
	return nil
}

func logicalBlockSize(d raftstate.DiskSpec) uint32 {
	size, _ := d.Blocks()
	return size
}

// NewGuestOptions are the operator's options for a guest that is created from a Found.
type NewGuestOptions struct {
	// Same keeps the identity of the original, including its UUID and MAC addresses.
	Same   bool
	Hosts  []string // the first has its disks
	Bridge string   // for all its NICs; "" keeps those of the original
}

// Spec returns the spec of a new guest for these disks. mayFollow reports whether a guest may remain in its StartAfter
// list.
func (f Found) Spec(n NewGuestOptions, mayFollow func(guest string) bool) (raftstate.Spec, error) {
	if f.Description == nil {
		return raftstate.Spec{}, errors.New("the backup is too old to contain the guest's configuration: create the guest with `pollux guest create`, and restore onto it")
	}
	s := f.Description.Spec.WithoutHistory()
	s.Hosts = n.Hosts
	s.CPU.Model = ""          // it is chosen for these hosts
	s.CDROM = s.CDROM.Empty() // media are no part of a backup
	s.StartAfter = slices.DeleteFunc(s.StartAfter, func(guest string) bool { return !mayFollow(guest) })
	for i := range s.Disks {
		d := &s.Disks[i]
		d.Storage = f.Storage[disks.Name(s, s.DiskIndex(i))]
		d.SizeBytes = max(d.SizeBytes, f.Disks[disks.Name(s, s.DiskIndex(i))]) // it may have grown while the backup began
	}
	if s.Identity.UUID = f.Description.UUID; !n.Same {
		s.Identity.UUID, s.Identity.Serial, s.Identity.BoardSerial, s.Identity.ChassisSerial = "", "", "", ""
	}
	for i := range s.Nets {
		if !n.Same {
			s.Nets[i].MAC = mac.New().String()
		}
		if n.Bridge != "" {
			if err := s.Nets[i].MoveTo(n.Bridge); err != nil {
				return s, err
			}
		}
	}
	return s, nil
}

// Busy returns the error for an operation that must wait for a job.
func Busy(j hostinfo.DiskJob) error {
	return fmt.Errorf("a %s of %s is in progress on %s: wait for it, or run `pollux guest cancel %s`", j.Kind, j.Guest, j.Host, textfmt.Shell(j.Guest))
}
