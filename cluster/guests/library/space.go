package library

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/imagestore"
)

// marginBytes stay free for journals and logs, or a twentieth of a smaller file system.
const marginBytes = 2 << 30

// space reserves what the disks of this host's guests can still grow by, unless the configuration says otherwise.
func (l *Library) space() (imagestore.Space, error) {
	cfg := l.p.Config
	var fs unix.Statfs_t
	var state unix.Stat_t
	if err := cmp.Or(unix.Statfs(cfg.StateDir, &fs), unix.Stat(cfg.StateDir, &state)); err != nil {
		return imagestore.Space{}, fmt.Errorf("check the free space in %s: %w", cfg.StateDir, err)
	}
	s := imagestore.Space{Free: fs.Bavail * uint64(fs.Bsize), Reserved: uint64(cfg.Files.ImageReserveMiB) << 20}
	if s.Reserved > 0 {
		return s, nil
	}
	s.Reserved = min(marginBytes, fs.Blocks*uint64(fs.Bsize)/20)
	for a := range l.p.Node.GuestsOf(cfg.Name) {
		dir := cfg.GuestDir(a.Guest)
		for i, disk := range a.Spec.AllDisks() {
			var st unix.Stat_t
			allocated := uint64(0)
			if unix.Stat(disks.Path(dir, a.Spec, i), &st) == nil {
				if allocated = uint64(st.Blocks) * 512; st.Mode&unix.S_IFMT != unix.S_IFREG {
					continue // a block device
				}
			} else if unix.Stat(dir, &st) != nil && unix.Stat(cfg.GuestsDir(), &st) != nil { // where the disk will be created
				st = state
			}
			if st.Dev == state.Dev && !disk.ReadOnly {
				s.Reserved += disk.SizeBytes - min(allocated, disk.SizeBytes)
			}
		}
	}
	for _, f := range l.p.FileSystems() {
		if slices.Contains(f.For, "state_dir") {
			s.Reserved += f.SharedBytes
		}
	}
	return s, nil
}
