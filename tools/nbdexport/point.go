package nbdexport

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Point is an open restore point. All reads are verified.
type Point struct {
	Disks map[string]backupstore.Source // by name
	Spec  raftstate.Spec                // zero for the oldest backups
	Close func()

	id string
}

// OpenPoint opens a restore point of any kind, with the host's keys.
func OpenPoint(s exports.Source) (*Point, error) {
	open := (*Point).openImages
	openDir := func(path string) (fsproxy.Dir, error) { return fsproxy.Local(s.Targets.OpenDir(path)) }
	if s.Point.Name != "" { // a snapshot is in the state directory
		openDir = fsproxy.OpenLocal
	}
	if names.IsObjectPath(s.Point.Directory) {
		openDir = func(path string) (fsproxy.Dir, error) {
			return config.Config{S3: s.Buckets}.OpenTarget(context.Background(), path)
		}
	}
	if s.Point.Reflink {
		open = (*Point).openReflink
	}
	dir, err := backupstore.Retry(func() (fsproxy.Dir, error) { return openDir(s.Point.Directory) })
	if err != nil {
		return nil, fmt.Errorf("open the restore point: %w", err)
	}
	defer dir.Close()
	p := &Point{Disks: map[string]backupstore.Source{}, Close: func() {}}
	if err = open(p, dir, s); err == nil && p.id != s.Point.ID {
		err = fmt.Errorf("restore point %s has been replaced by another one: choose again from the list", s.Point.ID)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func (p *Point) openImages(dir fsproxy.Dir, s exports.Source) error {
	w, err := backupstore.OpenBackup(dir, s.Point.Guest, s.Point.Number, encryption.ReadDir(s.KeysDir))
	if err != nil {
		return err
	}
	if p.id, p.Close = w.ID(s.Point.Directory), func() { w.Close() }; w.Description != nil {
		p.Spec = w.Description.Spec
	}
	for name, chain := range w.Disks {
		p.Disks[name] = chain
	}
	return nil
}

func (p *Point) openReflink(dir fsproxy.Dir, s exports.Source) error {
	r, err := snapshotstore.OpenReflink(dir, s.Point.Guest)
	if err != nil {
		return err
	}
	p.id, p.Spec, p.Close = r.ID(s.Point.Directory), r.Description.Spec, r.Close
	for name := range r.Disks {
		if p.Disks[name], err = r.Checked(name); err != nil {
			return err
		}
	}
	return nil
}

// Salvage makes damaged blocks read as zeros. lost returns the damaged ranges that have been read.
func (p *Point) Salvage() (lost func() []hostinfo.LostRange) {
	var all []*backupstore.Salvage
	for _, name := range slices.Sorted(maps.Keys(p.Disks)) {
		s := &backupstore.Salvage{Source: p.Disks[name], Disk: name}
		p.Disks[name], all = s, append(all, s)
	}
	return func() (ranges []hostinfo.LostRange) {
		for _, s := range all {
			ranges = append(ranges, s.Lost(math.MaxInt)...)
		}
		return ranges
	}
}

// Snapshot returns the point as a Snapshot that ends with ctx. A failed read calls end, which must cancel ctx.
func (p *Point) Snapshot(ctx context.Context, end context.CancelCauseFunc) Snapshot {
	m := Snapshot{Done: ctx.Done(), Err: func() error { return context.Cause(ctx) }}
	for _, name := range slices.Sorted(maps.Keys(p.Disks)) {
		d := pointDisk{p.Disks[name], end}
		m.Disks = append(m.Disks, Disk{Name: name, ReaderAt: d, Size: d.Size(), Tracking: d})
	}
	return m
}

type pointDisk struct {
	backupstore.Source
	end context.CancelCauseFunc
}

func (d pointDisk) ReadAt(p []byte, off int64) (int, error) {
	n, err := d.Source.ReadAt(p, off)
	if err != nil {
		d.end(err)
	}
	return n, err
}

// Extent reports the range of a damaged table as data, so that only reading it fails.
func (d pointDisk) Extent(offset int64) (from, to int64, err error) {
	tolerant := backupstore.Salvage{Source: d.Source}
	if from, err = tolerant.NextData(offset); err == nil {
		to, err = tolerant.DataUntil(from)
	}
	if err != nil {
		d.end(err)
	}
	return from, to, err
}

func (d pointDisk) Sums(segment int64, into *cbt.Sums) error {
	if chain, is := d.Source.(*backupstore.Chain); is {
		return chain.SegmentSums(segment, into)
	}
	return untracked{Disk{ReaderAt: d, Size: d.Size()}}.Sums(segment, into)
}
