package sitesync

import (
	"cmp"
	"io"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// A seed is a local disk that may have much in common with an incoming one. Only clusters that match the sender's
// checksums are used, so it does not matter what was written to it since the sites diverged. It is open for one request
// only, because it may be deleted at any time.
type seed = standby.Seed

// seeds finds the seeds for a backup, by the checksums of its images. Later backups of a series hold only new data, which
// only a standby can have.
func (s *Sites) seeds(t *site.Site, p backupstore.Manifest) map[string][]seed {
	byDisk := map[string][]seed{}
	addFile := func(disk, path string) {
		if open := standby.FileSeed(path); open != nil {
			byDisk[disk] = append(byDisk[disk], open)
		}
	}
	if g, err := s.deps.Standbys.Guest(t.Name, p.Guest); err == nil {
		point, _ := g.Point()
		for _, d := range point.Disks {
			addFile(d.Name, g.DiskPath(d.Name))
		}
	}
	if p.Number == 1 {
		for _, dir := range []string{filepath.Join(directory(t), p.Guest), t.From.ReuseBackups} {
			for disk, open := range s.backupSeeds(dir, p.Guest) {
				byDisk[disk] = append(byDisk[disk], open)
			}
		}
	}
	if p.Number == 1 && t.From.ReuseDisks {
		for disk, path := range disks.Deleted(s.deps.Config, p.Guest) {
			addFile(disk, path)
		}
	}
	all := map[string][]seed{}
	for _, i := range p.Images {
		if found := byDisk[i.Disk]; found != nil {
			all[i.Sum] = append(all[i.Sum], found...)
		}
	}
	return all
}

// backupSeeds returns the disks of a guest's newest backup in a directory, by name.
func (s *Sites) backupSeeds(path, guest string) map[string]seed {
	if path == "" {
		return nil
	}
	dir, err := s.openTarget(path)
	if err != nil {
		return nil
	}
	defer dir.Close()
	all := map[string]seed{}
	for disk, image := range backupstore.Newest(dir, guest, s.deps.Keyring.Keys()) {
		all[disk] = func() (backupstore.Source, func() error, error) {
			dir, err := s.openTarget(path)
			if err != nil {
				return nil, nil, err
			}
			defer dir.Close()
			chain, err := backupstore.OpenIn(dir, image, s.deps.Keyring.Keys())
			if err != nil {
				return nil, nil, err
			}
			return chain, chain.Close, nil
		}
	}
	return all
}

// checkDirectory returns an error if a directory is given and can't be opened, or is a bucket that can't enforce a lock.
func (s *Sites) checkDirectory(path string, locks bool) error {
	if path == "" {
		return nil
	}
	dir, err := s.openTarget(path)
	if err != nil {
		return err
	}
	if store, is := dir.(fsproxy.Retainer); is && locks {
		err = store.CheckRetain()
	}
	return cmp.Or(err, dir.Close())
}

// applyDelta applies a delta with the seeds that can be opened. The data of the others is sent instead.
func applyDelta(r backupstore.Delta, at int64, seeds []seed) (data []byte, lacks []bool) {
	var all []io.ReaderAt
	for _, open := range seeds {
		if disk, release, err := open(); err == nil {
			defer func() { _ = release() }() // it was only read
			all = append(all, disk)
		}
	}
	return r.Apply(at, all)
}
