package disks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// An image is a disk file that an operator has put into a guest's directory for its first start: it holds data, and no
// guest has written to it. The guest starts on the host that has its image, and a replica never overwrites one.

// asideSuffix is appended to the name of an image that a replica's disk replaces.
const asideSuffix = ".aside"

// Images returns the paths of the guest's disks that are images.
func Images(cfg *config.Config, guest string, s raftstate.Spec) (list []string, err error) {
	dir := cfg.GuestDir(guest)
	for i, d := range s.AllDisks() {
		path := Path(dir, s, i)
		if d.ReadOnly {
			continue
		}
		if _, err := os.Lstat(path + markerSuffix); err == nil {
			continue // it has a marker, so a guest owns it
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("check the owner of %s: %w", path, err)
		}
		data, err := hasData(path)
		if err != nil {
			return nil, fmt.Errorf("inspect %s: %w", path, err)
		}
		if data {
			list = append(list, path)
		}
	}
	return list, nil
}

// hasData reports whether a file exists and holds anything but holes.
func hasData(path string) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, volume.Awaited(path)
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return err == nil && beginsWithData(f), err // a device has no holes
	}
	_, err = unix.Seek(int(f.Fd()), 0, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return false, nil
	}
	return err == nil, err
}

// beginsWithData reports whether the first MiB, where an image has its partition table and boot loader, holds anything
// but zeros.
func beginsWithData(r io.Reader) bool {
	b, _ := io.ReadAll(io.LimitReader(r, 1<<20))
	return len(bytes.Trim(b, "\x00")) > 0
}

// unusedAside returns a free name under which path can be set aside.
func unusedAside(path string) (string, error) {
	return durable.Unused(func(n int) string {
		if n == 1 {
			return path + asideSuffix
		}
		return fmt.Sprintf("%s%s%d", path, asideSuffix, n)
	})
}

// SetAsideImages renames images before a replica's disks take their place, and first records that in events. A block
// device can't be set aside: if it holds anything, the replica has to wait until an operator has wiped it.
func SetAsideImages(ctx context.Context, cfg *config.Config, a raftstate.Assignment, events *audit.Log, log *zap.Logger) error {
	if created, err := Created(cfg.GuestDir(a.Guest)); err != nil || created != 0 && created != a.Created {
		return err // an earlier guest's directory is set aside as a whole
	}
	if err := checkReplicaDevices(ctx, cfg, a); err != nil {
		return err
	}
	list, err := Images(cfg, a.Guest, a.Spec)
	if err != nil {
		return err
	}
	for _, path := range list {
		if info, err := os.Stat(path); err != nil {
			return fmt.Errorf("inspect an image: %w", err)
		} else if !info.Mode().IsRegular() {
			continue
		}
		to, err := unusedAside(path)
		if err != nil {
			return fmt.Errorf("put %s aside: %w", path, err)
		}
		detail := map[string]any{"what": "an image that no guest has written to is put aside for a replica's disk", "image": path, "to": to}
		if err := events.Append(ctx, audit.Event{Kind: audit.DiskMark, Guest: a.Guest, Actor: "daemon", Detail: detail}); err != nil {
			return fmt.Errorf("put %s aside: the event log can't be written: %w", path, err)
		}
		log.Warn("an image is put aside: the guest runs on another host, and is mirrored here", zap.String("guest", a.Guest), zap.String("image", filepath.Base(path)), zap.String("to", to))
		if err := durable.Rename(path, to); err != nil {
			return fmt.Errorf("put an image aside: %w", err)
		}
	}
	return nil
}
