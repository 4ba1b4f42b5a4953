package disks

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// Owner returns the owner that is stamped on this host's copy of a guest.
func Owner(cfg *config.Config, cluster string, a raftstate.Assignment) volume.Owner {
	return volume.Owner{Cluster: cluster, Host: cfg.Name, Created: a.Created}
}

// Stamp gives the guest's linked disk files a generation and an owner. Call it after Allocate.
func Stamp(cfg *config.Config, cluster string, a raftstate.Assignment) error {
	for i, d := range a.Spec.AllDisks() {
		if d.ReadOnly {
			continue
		}
		if err := volume.Stamp(Path(cfg.GuestDir(a.Guest), a.Spec, i), Owner(cfg, cluster, a)); err != nil {
			return err
		}
	}
	return nil
}

// StampExisting gives a first generation to a copy written by a release without generations. A process may have the
// disk open.
func StampExisting(path string) error {
	m, _ := parseMarker(path) // zero if it is missing or damaged
	if available := volume.Available(path) == nil; m.State == "" || m.Device != "" || !available || vacant(path) {
		return nil // it holds no copy, or can't be reached now
	}
	return volume.Stamp(path, volume.Owner{})
}

// Reuse links the disks that have no file to volumes that they had earlier, for example before the host was
// reinstalled. A resync then needs no space for a second file, and sends only what differs. Call it after Prepare, and
// only if the guest's current copy is on another host.
func Reuse(cfg *config.Config, cluster string, a raftstate.Assignment) (reused []string, err error) {
	for i, d := range a.Spec.AllDisks() {
		path := Path(cfg.GuestDir(a.Guest), a.Spec, i)
		if _, err := os.Lstat(path); !d.OnNamedStorage() || d.ReadOnly || !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		number, _ := a.Spec.DiskNumber(i)
		v, found, err := formerVolume(cfg, Owner(cfg, cluster, a), guestVolume(a.Guest, path), d)
		if found {
			if err = relink(path, v, a, d); err == nil {
				reused = append(reused, v.Path())
			}
		}
		if err != nil {
			return reused, fmt.Errorf("disk %d: %w", number, err)
		}
	}
	return reused, nil
}

// formerVolume returns the newest unowned volume of a disk.
func formerVolume(cfg *config.Config, owner volume.Owner, like volume.Volume, d raftstate.DiskSpec) (newest volume.Volume, found bool, err error) {
	root, err := cfg.StorageDir(d.Storage)
	if err != nil {
		return newest, false, err
	}
	all, err := volume.Unowned(cfg.StateDir, root, like.Folder)
	var best fs.FileInfo
	for _, v := range all {
		info, err := os.Stat(v.Path())
		if err != nil || v.OriginalName() != like.Name || v.Owner() != owner {
			continue
		}
		size := uint64(info.Size())
		if (size == d.SizeBytes || slices.Contains(d.Grown, size)) && (best == nil || info.ModTime().After(best.ModTime())) {
			newest, best = v, info
		}
	}
	return newest, best != nil, err
}

// relink marks the disk inconsistent before it links the volume: the content is unknown, and without a marker it would
// be taken for an image.
func relink(path string, v volume.Volume, a raftstate.Assignment, d raftstate.DiskSpec) error {
	before, _ := parseMarker(path) // zero if there is none
	if err := writeMarker(path, marker{Guest: a.Guest, State: "inconsistent", Term: before.Term, Since: a.Term, Plug: d.Plug}); err != nil {
		return err
	}
	// These may describe this very file as it was before it lost its link.
	dir := filepath.Dir(path)
	if err := cmp.Or(os.RemoveAll(path+cbt.Suffix), os.RemoveAll(Changes(dir)), durable.SyncDir(dir), v.Link(path)); err != nil {
		return err
	}
	return volume.Restamp(path)
}

// ReleaseRemoved deletes the links of disks that were removed from a guest. Their volumes stay, and are listed as
// unowned. It accesses no named storage.
func ReleaseRemoved(cfg *config.Config, a *raftstate.Assignment) (err error) {
	dir := cfg.GuestDir(a.Guest)
	if a.Spec.NextDiskID == 0 { // an ID may still be used again
		return nil
	}
	if created, err := Created(dir); err != nil || created != a.Created {
		return err
	}
	kept := slices.Concat(a.Spec.DiskIDs(), a.Numbered().DiskIDs())
	for link := range volume.In(dir) {
		if id, isDisk := raftstate.ParseDiskName(strings.TrimSuffix(filepath.Base(link), ".raw")); isDisk && id < a.Spec.NextDiskID && !slices.Contains(kept, id) {
			err = errors.Join(err, os.RemoveAll(link+cbt.Suffix), os.RemoveAll(link+volume.GenerationSuffix), os.Remove(link))
		}
	}
	return err
}
