package disks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/settings"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/undolog"
	"github.com/pollux-ha/pollux/storage/volume"
)

// Restored disks are staged apart from those that they replace, and installed once the cluster has committed the
// restore:
//
//	Write    The guest has its old disks. After a crash the new ones are discarded.
//	Seal     The new ones are complete. After a crash the restore is proposed (again).
//	Install  The restore is committed. After a crash this step is repeated, and no
//	         process of the guest may start on this host until it has returned.

// manifestFile marks a directory of staged disks as sealed.
const manifestFile = "order.json"

// changesFile is the record of changes (replica/writeintent) in a guest's directory.
const changesFile = "changes"

// Changes returns the path of the record of changes in a guest's directory.
func Changes(dir string) string { return filepath.Join(dir, changesFile) }

// Staged holds the disks of one restore.
type Staged struct {
	cfg *config.Config
	dir string
	// Command is the command that the cluster has to commit.
	Command raftstate.Command `json:"command"`
	// Files are the disks' file names, both here and in the guest's directory.
	Files []string `json:"files"`
	// Standby has, by file, the disks of a standby that Install moves here first.
	Standby map[string]string `json:"standby,omitempty"`
	// Hosts are the guest's hosts after the restore, or nil if they don't change.
	Hosts []string `json:"hosts,omitempty"`
	// Settings are for the guest that Command creates.
	Settings settings.Settings `json:"settings,omitzero"`
	// Created and Term are the guest's when the command was applied, or 0 if unknown.
	Created uint64         `json:"created,omitempty"`
	Term    raftstate.Term `json:"term,omitempty"`
}

// StagingDir returns the directory that holds the disks of restores in progress.
func StagingDir(cfg *config.Config) string { return filepath.Join(cfg.StateDir, "restores") }

// Name returns the name that backups use for disk i of Spec.AllDisks, such as disk0 or vars.
func Name(s raftstate.Spec, i int) string { return strings.TrimSuffix(Path("", s, i), ".raw") }

// Stage creates the staging directory of a restore. c.ID must be valid in a file name.
func Stage(cfg *config.Config, c raftstate.Command) (*Staged, error) {
	s := &Staged{cfg: cfg, dir: filepath.Join(StagingDir(cfg), c.Guest+"."+c.ID), Command: c}
	if err := durable.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the directory for the restored disks: %w", err)
	}
	return s, nil
}

// Interrupted returns the restores that an earlier daemon left. The files of unsealed ones are removed; those restores
// have no Files, and only Guest and ID in their Command.
func Interrupted(cfg *config.Config) (all []*Staged, err error) {
	entries, err := os.ReadDir(StagingDir(cfg))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for interrupted restores: %w", err)
	}
	for _, e := range entries {
		guest, id, named := strings.Cut(e.Name(), ".")
		if !named || !raftstate.ValidGuestName(guest) {
			continue // such as lost+found
		}
		s := &Staged{cfg: cfg, dir: filepath.Join(StagingDir(cfg), e.Name()), Command: raftstate.Command{Guest: guest, ID: id}}
		b, failed := os.ReadFile(filepath.Join(s.dir, manifestFile))
		if errors.Is(failed, fs.ErrNotExist) {
			failed = volume.RemoveAll(s.dir)
		} else if failed == nil {
			failed = json.Unmarshal(b, s)
		}
		if failed == nil {
			all = append(all, s)
		} else {
			err = errors.Join(err, fmt.Errorf("resume the restore in %s: %w", s.dir, failed))
		}
	}
	return all, err
}

// Dir returns the directory of the staged disks.
func (s *Staged) Dir() string { return s.dir }

// Write stages disk i of spec.AllDisks from a source, padded with zeros.
func (s *Staged) Write(ctx context.Context, spec raftstate.Spec, i int, from backupstore.Source, progress func(at int64)) error {
	path := Path(s.dir, spec, i)
	s.Files = append(s.Files, filepath.Base(path))
	if err := NewVolume(s.cfg, path, spec.AllDisks()[i], guestVolume(s.Command.Guest, path)); err != nil {
		return err
	}
	if err := Create(ctx, path, spec, i, from, progress); err != nil {
		return err
	}
	if raw, _ := from.(backupstore.Raw); raw.Local() != nil {
		cbt.Clone(raw.Local(), path)
	}
	return nil
}

// Adopt stages disk i of spec.AllDisks without copying it. It stays the standby's until the restore is committed.
func (s *Staged) Adopt(spec raftstate.Spec, i int, from *standby.Guest, d standby.Disk) {
	name := filepath.Base(Path(s.dir, spec, i))
	if s.Files = append(s.Files, name); s.Standby == nil {
		s.Standby = map[string]string{}
	}
	s.Standby[name] = from.DiskPath(d.Name)
	cbt.Fill(s.Standby[name], standby.Checksums(from.Dir(), d))
}

// collect moves the disks of a standby to the staging directory.
func (s *Staged) collect(ctx context.Context, progress func(done, all int64)) error {
	if s.Standby == nil {
		return nil
	}
	for name, path := range s.Standby {
		if err := standby.Invalidate(filepath.Dir(path)); err != nil {
			return err
		}
		if err := replace(ctx, path, filepath.Join(s.dir, name), progress); err != nil {
			return fmt.Errorf("take %s from its standby: %w", name, err)
		}
		_ = os.Rename(path+cbt.Suffix, filepath.Join(s.dir, name+cbt.Suffix)) // otherwise the first backup reads all data
	}
	collected := s.Standby
	s.Standby = nil
	if err := s.Seal(); err != nil {
		s.Standby = collected
		return err
	}
	return nil
}

// Create writes disk i of spec.AllDisks to a new file, durably, as a reflink if possible.
func Create(ctx context.Context, path string, spec raftstate.Spec, i int, from backupstore.Source, progress func(at int64)) error {
	f, err := createFile(path)
	if err != nil {
		return err
	}
	return errors.Join(writeFrom(ctx, f, int64(spec.AllDisks()[i].SizeBytes), from, progress), f.Close())
}

// createFile opens a new file, or the one that NewVolume has created.
func createFile(path string) (*os.File, error) {
	if _, owns := volume.Of(path); owns {
		return os.OpenFile(path, os.O_WRONLY, 0)
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// Shareable reports whether a disk, given by its Name or file, may share blocks. That of the firmware may not: it is
// preallocated so that it stays writable on a full file system.
func Shareable(name string) bool { return !strings.HasSuffix(strings.TrimSuffix(name, ".raw"), "vars") }

// idleFlushBytes is how much is flushed at once while no guest's flush can be delayed by that.
const idleFlushBytes = 16 << 20

// writeFrom sets the size of an empty file, and durably writes a source's data to it.
func writeFrom(ctx context.Context, f *os.File, size int64, from backupstore.Source, progress func(at int64)) error {
	if raw, _ := from.(backupstore.Raw); raw.Local() != nil && Shareable(f.Name()) {
		if path, err := filepath.EvalSymlinks(f.Name()); err == nil && reflink.Check(raw.Local(), filepath.Dir(path)) == nil {
			return cmp.Or(reflink.File(ctx, f, raw.Local(), size, progress), f.Sync())
		}
	}
	if err := f.Truncate(size); err != nil {
		return err
	}
	var writeback durable.Flusher
	err := backupstore.Walk(ctx, from, func(data []byte, off int64) error {
		if writeback.Batch = 0; cpuyield.NoGuests.Load() {
			writeback.Batch = idleFlushBytes
		}
		_, err := f.WriteAt(data, off)
		if err == nil {
			err = writeback.Wrote(f, len(data))
		}
		return err
	}, progress)
	if err != nil {
		return err
	}
	return f.Sync()
}

// Seal durably records that all disks are written.
func (s *Staged) Seal() error {
	if err := durable.SyncDir(s.dir); err != nil {
		return err
	}
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(s.dir, manifestFile), b, 0o600)
}

// Remove deletes the staging directory, to abandon or finish the restore.
func (s *Staged) Remove() error {
	err := os.Remove(filepath.Join(s.dir, manifestFile))
	if err == nil {
		err = durable.SyncDir(s.dir) // or it might be installed again, over what the guest has written since
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return volume.RemoveAll(s.dir)
}

// Wanted reports whether the cluster has committed this restore for guest a.
func (s *Staged) Wanted(a raftstate.Assignment) bool {
	return a.Restored.ID == s.Command.ID || s.Term != 0 && s.Created == a.Created
}

// ErrAbandoned means that the staged disks were removed.
var ErrAbandoned = errors.New("the restored disks were removed before they were in place: restore the guest again")

// Install replaces the guest's disks with staged ones that are Wanted. progress is called while a disk that can't be
// renamed is copied.
func (s *Staged) Install(ctx context.Context, cfg *config.Config, a raftstate.Assignment, progress func(done, all int64)) error {
	if err := s.checkPresent(); err != nil {
		return err
	}
	if s.Term == 0 { // the assignment records only the last restore, and one that has begun must finish
		s.Created, s.Term = a.Created, a.Restored.Term
		if err := s.Seal(); err != nil {
			s.Term = 0
			return err
		}
	}
	dir := cfg.GuestDir(a.Guest)
	if err := cmp.Or(s.collect(ctx, progress), makeDir(cfg, a, dir)); err != nil {
		return err
	}
	if err := s.mark(dir, "inconsistent"); err != nil {
		return err
	}
	// These all describe the old disks: the journal would be replayed onto the new ones, and the record of changes
	// would let the other host keep blocks of its own.
	for _, path := range []string{Journal(dir), filepath.Join(dir, changesFile), filepath.Join(dir, undolog.FileName)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for _, name := range s.Files {
		if err := os.RemoveAll(filepath.Join(dir, name+cbt.Suffix)); err != nil {
			return err
		}
		if err := replace(ctx, filepath.Join(s.dir, name), filepath.Join(dir, name), progress); err != nil {
			return fmt.Errorf("move the restored %s into place: %w", name, err)
		}
		_ = os.Rename(filepath.Join(s.dir, name+cbt.Suffix), filepath.Join(dir, name+cbt.Suffix)) // only a clone or a standby has checksums
		if err := volume.Restamp(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if err := s.installMemory(ctx, dir, progress); err != nil {
		return fmt.Errorf("move the snapshot's memory into place: %w", err)
	}
	if err := errors.Join(durable.SyncDir(dir), s.checkPresent()); err != nil {
		return err
	}
	if err := s.mark(dir, "current"); err != nil {
		return err
	}
	return s.Remove()
}

// checkPresent returns ErrAbandoned if the restore was removed. Otherwise a missing staged disk must have been moved by
// Install.
func (s *Staged) checkPresent() error {
	_, err := os.Stat(filepath.Join(s.dir, manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return ErrAbandoned
	}
	return err
}

// mark writes the restore's marker for each of the guest's disks.
func (s *Staged) mark(dir, state string) error {
	for _, name := range s.Files {
		path := filepath.Join(dir, name)
		m := marker{Guest: s.Command.Guest, State: state, Term: s.Term}
		if state != "current" {
			m.Term, m.Since = 0, s.Term
		}
		device, err := findDevice(path)
		if err != nil {
			return err
		}
		if device != nil {
			m.Device = device.ID
		}
		if err := writeMarker(path, m); err != nil {
			return err
		}
	}
	return nil
}

// replace moves a staged disk over a guest's. If that is an operator's link, or on another file system, it is
// overwritten instead.
func replace(ctx context.Context, staged, disk string, progress func(done, all int64)) error {
	if _, err := os.Lstat(staged); errors.Is(err, fs.ErrNotExist) {
		return nil // an earlier attempt has moved it
	}
	from, err := os.Open(staged)
	if err != nil {
		return err
	}
	defer from.Close()
	next, isVolume := volume.Of(staged)
	current, wasVolume := volume.Of(disk)
	if wasVolume && current != next {
		if err := volume.Remove(disk); err != nil {
			return err
		}
	}
	old, err := lstatTrusted(disk)
	if err != nil {
		return err
	}
	if old == nil || old.Mode().IsRegular() || wasVolume {
		if isVolume {
			return replaceVolume(staged, disk, next)
		}
		if err := durable.Rename(staged, disk); !errors.Is(err, syscall.EXDEV) {
			return err
		}
	}
	info, err := from.Stat()
	if err != nil {
		return err
	}
	return overwrite(ctx, disk, backupstore.Raw{File: from, Bytes: info.Size()}, func(at int64) { progress(at, info.Size()) })
}

// overwrite durably copies a source to a file or block device.
func overwrite(ctx context.Context, disk string, from backupstore.Source, progress func(at int64)) (err error) {
	device, err := blockdev.Find(disk)
	if err != nil {
		return err
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	if device != nil {
		flags = os.O_WRONLY | os.O_EXCL // fails if it is mounted
	}
	f, err := os.OpenFile(disk, flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if device == nil {
		return writeFrom(ctx, f, from.Size(), from, progress)
	}
	b := make([]byte, 1<<20)
	for at := int64(0); at < from.Size(); at += int64(len(b)) { // a device has no holes
		b = b[:min(int64(len(b)), from.Size()-at)]
		if _, err := from.ReadAt(b, at); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
		progress(at + int64(len(b)))
	}
	return f.Sync()
}

// lstatTrusted returns the Lstat of a disk, or nil if it does not exist. It rejects an entry created by the guest's
// process, which could point to any file of the host.
func lstatTrusted(disk string) (fs.FileInfo, error) {
	info, err := os.Lstat(disk)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return info, checkNotPlanted(disk, info)
}

// CheckDiskPaths returns an error if this host can't replace a guest's disks. a.Created is 0 for a guest that does not
// exist yet.
func CheckDiskPaths(ctx context.Context, cfg *config.Config, a raftstate.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	created, err := Created(dir)
	if err != nil || created != 0 && created != a.Created {
		return err // an earlier guest's directory is set aside as a whole
	}
	for i, d := range a.Spec.AllDisks() {
		if d.ReadOnly {
			continue
		}
		if _, err := lstatTrusted(Path(dir, a.Spec, i)); err != nil {
			return err
		}
		if _, err := Device(cfg, a.Guest, a.Spec, i); err != nil {
			return err
		}
	}
	if a.Created == 0 { // no operator has confirmed that data may be overwritten
		if images, err := Images(cfg, a.Guest, a.Spec); err != nil {
			return err
		} else if len(images) > 0 {
			return fmt.Errorf("%s already exists and has data: move it away, or choose another name for the guest", images[0])
		}
	}
	return checkReplicaDevices(ctx, cfg, a)
}

// Open opens disk i of Spec.AllDisks for reading. The caller closes the result's file, if it has one.
func Open(cfg *config.Config, a raftstate.Assignment, i int) (backupstore.Raw, error) {
	dir, d := cfg.GuestDir(a.Guest), a.Spec.AllDisks()[i]
	raw, path := backupstore.Raw{Bytes: int64(d.SizeBytes)}, Path(dir, a.Spec, i)
	if created, err := Created(dir); err != nil || created != 0 && created != a.Created {
		return raw, err // the guest has had no disk here yet
	}
	if _, err := parseMarker(path); err == nil && d.Since != 0 && !hasCopy(path, d) {
		return raw, nil // it belongs to an earlier disk of the same number
	}
	if info, err := lstatTrusted(path); err != nil || info == nil || vacant(path) && readMarker(path).State == "" {
		return raw, err
	}
	f, err := os.Open(path)
	if err != nil {
		return raw, err
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && isTruncated(path, d, uint64(info.Size())) {
		f.Close()
		return raw, fmt.Errorf("%s has %d bytes, the guest's disk %d has %d: the file was truncated", path, info.Size(), i, d.SizeBytes)
	}
	raw.File = f
	return raw, nil
}
