package diskusage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

type measurement struct {
	hostinfo.Storage
	hung   bool
	dir    string
	device uint64
	faults []alarms.Fault // of single disks
	// misplaced are faults only if the next measurement finds them too: one can read the spec before a move, and the
	// files after it.
	misplaced []alarms.Fault
	replaced  []string // guests with a disk file that is missing or does not show its generation
}

func (w *Watch) blank(name string) measurement {
	cfg := w.p.Config
	return measurement{Storage: hostinfo.Storage{Host: cfg.Name, Name: name, Path: filepath.Clean(cmp.Or(cfg.Storage[name], cfg.StateDir))}}
}

// measure accesses the state directory and one storage.
func (w *Watch) measure(name string) measurement {
	cfg, m := w.p.Config, w.blank(name)
	var b space.Budget
	dir, err := cfg.GuestsDir(), error(nil)
	if name != raftstate.DefaultStorage {
		dir, err = m.Path, w.register(&m)
	}
	if err == nil {
		b, err = space.Of(dir)
	}
	if err != nil {
		m.Problem = err.Error()
		return m
	}
	m.dir, m.device = dir, b.Device
	m.TotalBytes, m.FreeBytes, m.ClaimedBytes, m.ReserveBytes = b.TotalBytes, b.FreeBytes, b.ClaimedBytes, space.Reserve(b.TotalBytes)
	byGuest := w.disksOn(&m)
	for _, e := range w.p.Snapshots() {
		use := byGuest[e.Guest]
		use.SnapshotBytes += m.partOf(e)
		byGuest[e.Guest] = use
	}
	for guest, use := range byGuest {
		if use != (hostinfo.StorageUse{}) {
			m.Guests = append(m.Guests, hostinfo.GuestStorage{Guest: guest, StorageUse: use})
		}
		m.ProvisionedBytes += use.ProvisionedBytes
		m.DiskBytes += use.DiskBytes
		m.SnapshotBytes += use.SnapshotBytes
	}
	slices.SortFunc(m.Guests, func(a, b hostinfo.GuestStorage) int {
		return cmp.Or(cmp.Compare(b.DiskBytes+b.SnapshotBytes, a.DiskBytes+a.SnapshotBytes), cmp.Compare(a.Guest, b.Guest))
	})
	if name == raftstate.DefaultStorage {
		m.ImageBytes = space.Used(cfg.LibraryDir())[b.Device]
	}
	m.addLeftovers(cfg)
	m.OtherBytes = m.TotalBytes - min(m.TotalBytes, m.FreeBytes+m.DiskBytes+m.SnapshotBytes+m.ImageBytes)
	return m
}

// confirmedBy adds the faults of the misplaced disks that the previous measurement has found too.
func (m measurement) confirmedBy(before measurement) measurement {
	for _, f := range m.misplaced {
		if slices.Contains(before.misplaced, f) {
			m.faults = append(m.faults, f)
		}
	}
	return m
}

// register checks the identity of a named storage, and gives a new one its ID.
func (w *Watch) register(m *measurement) error {
	id, err := w.p.Config.StorageRegistry().Register(m.Name, w.p.Changed)
	if m.ID, m.Forgotten = id.ID, errors.Is(err, volume.ErrForgotten); err != nil {
		return fmt.Errorf("storage %s: %w", m.Name, err)
	}
	return nil
}

// disksOn counts this host's guests, and the copies of those that have left it.
func (w *Watch) disksOn(m *measurement) map[string]hostinfo.StorageUse {
	cfg, byGuest := w.p.Config, map[string]hostinfo.StorageUse{}
	for _, a := range slices.Collect(w.p.GuestsOf(cfg.Name)) {
		byGuest[a.Guest] = m.disksOf(cfg, a)
	}
	entries, _ := os.ReadDir(cfg.GuestsDir()) // a new host has none
	for _, e := range entries {
		if _, counted := byGuest[e.Name()]; counted {
			continue
		}
		if a, exists := w.p.Guest(e.Name()); exists {
			byGuest[a.Guest] = m.disksOf(cfg, &a)
		}
	}
	return byGuest
}

func (m *measurement) disksOf(cfg *config.Config, a *raftstate.Assignment) (use hostinfo.StorageUse) {
	hosted := slices.Contains(a.Spec.Hosts, cfg.Name)
	if m.Name == raftstate.DefaultStorage {
		_ = disks.ReleaseRemoved(cfg, a) // the next measurement tries again
	}
	for i, d := range a.Spec.AllDisks() {
		path := disks.Path(cfg.GuestDir(a.Guest), a.Spec, i)
		if _, err := os.Lstat(path); err != nil {
			if hosted && d.StorageName() == m.Name {
				use.ProvisionedBytes += d.SizeBytes
			}
			continue
		}
		number, _ := a.Spec.DiskNumber(i)
		v, owns := volume.Of(path)
		on := cfg.StorageOf(path)
		if on == "" && owns && hosted && m.Name == raftstate.DefaultStorage {
			m.misplace(a.Guest, number, d, "in "+textfmt.Text(v.Root)+", outside all configured storage,")
		}
		if on != m.Name {
			continue
		}
		if owns && !d.ReadOnly {
			_ = disks.StampExisting(path) // it is tried again, at the latest by the guest's next process
		}
		if hosted && !reconcile.Superseded(*a, cfg.Name) { // otherwise nothing depends on this copy, and a resync replaces it
			m.verify(a.Guest, number, path)
		}
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		use.DiskBytes += space.Allocated(info)
		if !hosted || d.ReadOnly { // it does not grow
			use.ProvisionedBytes += space.Allocated(info)
			continue
		}
		use.ProvisionedBytes += d.SizeBytes
		if d.StorageName() != m.Name && (owns || m.Name == raftstate.DefaultStorage) && disks.LeftByMoves(filepath.Dir(path)) == nil {
			m.misplace(a.Guest, number, d, "on storage "+m.Name)
		}
	}
	return use
}

// verify goes by the path, so it also finds what a process can't: the file that it has open was deleted or replaced.
func (m *measurement) verify(guest string, number int, path string) {
	if err := volume.Verify(path); errors.Is(err, volume.ErrMismatch) || errors.Is(err, fs.ErrNotExist) {
		subject := fmt.Sprintf("disk %d of guest %s", number, guest)
		m.replaced = append(m.replaced, guest)
		m.faults = append(m.faults, alarms.Fault{Code: alarms.DiskReplaced, Subject: subject, Text: subject + ": " + textfmt.Text(err.Error())})
	}
}

func (m *measurement) misplace(guest string, number int, d raftstate.DiskSpec, where string) {
	subject := fmt.Sprintf("disk %d of guest %s", number, guest)
	m.misplaced = append(m.misplaced, alarms.Fault{Code: alarms.DiskMisplaced, Subject: subject, Text: fmt.Sprintf(
		"%s is %s instead of %s: when the guest is stopped, run `pollux guest move-disk %s %d %s`",
		subject, where, d.StorageName(), textfmt.Shell(guest), number, textfmt.Shell(d.StorageName()))})
}

// partOf returns how much of a snapshot is on the storage.
func (m *measurement) partOf(e *snapshotstore.Entry) uint64 {
	if m.Name != raftstate.DefaultStorage {
		return e.VolumeBytes[m.Path]
	}
	rest := e.Bytes
	for _, n := range e.VolumeBytes {
		rest -= min(rest, n)
	}
	return rest
}
