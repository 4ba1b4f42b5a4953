package backupstore

import (
	"context"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Held returns the copies without known damage, oldest first. It reads no disk data.
func (f Folders) Held(ctx context.Context) ([]site.Arrival, error) {
	all, err := f.Copies(ctx, nil)
	return slices.DeleteFunc(all, func(h site.Arrival) bool { return h.Damage != "" }), err
}

// Copies returns all copies, oldest first. In the folders that maxAge names, it verifies the images whose last
// verification is older.
func (f Folders) Copies(ctx context.Context, maxAge map[string]time.Duration) (all []site.Arrival, err error) {
	folders, err := f.List(ctx)
	if err != nil {
		return nil, err
	}
	var points []restorepoint.Point
	arrivals := map[string]time.Time{}
	for _, folder := range folders {
		age, verify := maxAge[folder.Name]
		if !verify {
			age = Never
		}
		found, err := f.points(ctx, folder.Name, age)
		if err == nil && verify {
			err = Unreadable(found)
		}
		if err != nil {
			return nil, err
		}
		for _, p := range found {
			arrived, err := f.arrival(p)
			if err != nil {
				return nil, err
			}
			if p.Time.IsZero() || p.Time.After(arrived) {
				p.Time = arrived
			}
			p.ID = imageName(folder.Name, p.Number) // breaks ties in the order of arrival
			points, arrivals[p.ID] = append(points, p), arrived
		}
	}
	restorepoint.Sort(points)
	for _, p := range points {
		if p.MissingKey != "" {
			p.Damage = encryption.MissingKey(p.MissingKey).Error()
		}
		all = append(all, site.Arrival{Folder: p.Directory, Number: p.Number, Time: p.Time.UTC(), At: arrivals[p.ID], Damage: p.Damage, Locked: p.MissingKey != ""})
	}
	return all, nil
}

func (f Folders) points(ctx context.Context, folder string, maxAge time.Duration) ([]restorepoint.Point, error) {
	dir, _, err := f.open(folder)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return Verify(ctx, dir, folder, f.Owner.Guest, maxAge, nil, f.Keys)
}

// arrival returns when the last image of a copy was admitted.
func (f Folders) arrival(p restorepoint.Point) (last time.Time, err error) {
	for disk := range p.Hardware.DiskBytes {
		info, err := f.Dir.Lstat(stored(f.Dir, p.Directory+"/"+imageName(p.Guest+"-"+disk, p.Number)))
		if err != nil {
			return last, cause(err)
		}
		if info.ModTime().After(last) {
			last = info.ModTime().UTC()
		}
	}
	return last, nil
}

// recordInspection records the inspection of an admitted transfer as its first verification. Without the record it
// would be read again.
func (f Folders) recordInspection(d *Transfer) {
	dir, _, err := f.open(d.folder)
	if err != nil {
		return
	}
	defer dir.Close()
	for _, p := range d.Images {
		if i, err := openImage(dir, stored(dir, d.File(p)), f.Keys); err == nil {
			recordVerification(dir, i, nil)
			i.file.Close()
		}
	}
}
