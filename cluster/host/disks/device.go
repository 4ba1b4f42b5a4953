package disks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/blockdev"
)

// A disk can be an operator's link to a block device. That may be any device: one that the host uses for something
// else, or one that took over another's name at the last boot. All checks therefore run before anything is written to
// it.

// Device returns the block device of disk i of Spec.AllDisks, and an error if the guest can't use it. The device is nil
// if the disk is or will be a file.
func Device(cfg *config.Config, guest string, s raftstate.Spec, i int) (*blockdev.Device, error) {
	disk, path := s.AllDisks()[i], Path(cfg.GuestDir(guest), s, i)
	d, err := findDevice(path)
	if err != nil {
		return nil, err
	}
	if !disk.ReadOnly {
		// An unreadable marker is left for the guest's process to handle.
		if m, err := parseMarker(path); err == nil {
			if err := blockdev.CheckSame(path, m.Device, d); err != nil {
				return d, err
			}
		}
	}
	if d == nil {
		return nil, nil
	}
	if err := d.CheckFits(int64(disk.SizeBytes), disk.ReadOnly); err != nil || disk.ReadOnly {
		return d, err
	}
	if err := d.CheckUnused(); err != nil {
		return d, err
	}
	return d, checkExclusive(cfg, d)
}

// checkExclusive returns an error if another guest disk is on the same device. Deleted guests keep their devices until
// an operator removes what is left of them.
func checkExclusive(cfg *config.Config, d *blockdev.Device) error {
	for _, pattern := range []string{filepath.Join(cfg.GuestsDir(), "*", "*.raw"), filepath.Join(deletedDir(cfg), "*", "*.raw")} {
		others, err := filepath.Glob(pattern)
		if err != nil {
			return fmt.Errorf("look for other disks: %w", err)
		}
		for _, other := range others {
			if to, err := os.Readlink(other); other == d.Path || err != nil || !strings.HasPrefix(to, "/dev/") {
				continue // the disks of other guests may be on file systems that hang
			}
			if info, err := os.Stat(other); err != nil || !d.Is(info) {
				continue // a dangling link has no device
			}
			if filepath.Dir(filepath.Dir(other)) == deletedDir(cfg) {
				return fmt.Errorf("%s points to %s, which still holds a disk of a deleted guest: if it is no longer needed, remove %s", d.Path, d.Node(), filepath.Dir(other))
			}
			return fmt.Errorf("%s points to %s, and so does %s: each disk needs a device of its own", d.Path, d.Node(), other)
		}
	}
	return nil
}

// wipefsTimeout limits the inspection of a device's content.
const wipefsTimeout = 30 * time.Second

// checkDeviceEmpty returns an error if wipefs finds a signature on the device, which a replica's disk would overwrite.
func checkDeviceEmpty(ctx context.Context, d *blockdev.Device) error {
	ctx, cancel := context.WithTimeout(ctx, wipefsTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "wipefs", "--noheadings", "--output", "TYPE", d.Path).Output()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		return fmt.Errorf("inspect %s: wipefs: %w: %s", d.Node(), err, textfmt.Text(strings.TrimSpace(string(exit.Stderr))))
	case err != nil:
		return fmt.Errorf("inspect %s: %w (wipefs is in the package util-linux)", d.Node(), err)
	}
	if holds := strings.Fields(string(out)); len(holds) > 0 {
		slices.Sort(holds)
		caveat := ""
		if d.GlobalID() != "" {
			caveat = ", and it is not on storage shared with the guest's other host"
		}
		return fmt.Errorf("%s points to %s, which is not empty (%s), and this host's copy of the guest would overwrite it. If its contents are not needed%s: `wipefs --all %s`",
			d.Path, d.Node(), textfmt.Text(strings.Join(slices.Compact(holds), ", ")), caveat, textfmt.Shell(d.Path))
	}
	return nil
}

// checkReplicaDevices checks that the devices into which a replica is about to be synchronized for the first time are
// empty.
func checkReplicaDevices(ctx context.Context, cfg *config.Config, a raftstate.Assignment) error {
	for i, disk := range a.Spec.AllDisks() {
		path := Path(cfg.GuestDir(a.Guest), a.Spec, i)
		if _, err := os.Lstat(path + markerSuffix); disk.ReadOnly || !errors.Is(err, fs.ErrNotExist) {
			continue // it already has a copy, or that is unknown and Prepare reports it
		}
		d, err := Device(cfg, a.Guest, a.Spec, i)
		if err != nil {
			return err
		}
		if d == nil {
			continue
		}
		if err := checkDeviceEmpty(ctx, d); err != nil {
			return err
		}
	}
	return nil
}
