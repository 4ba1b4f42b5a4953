package standby

import (
	"cmp"
	"errors"
	"io/fs"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/volume"
)

// apply brings the disks to a committed point. It can be repeated. The caller holds g.mu.
func (g *Guest) apply(s state) error {
	done := state{Point: s.Point, Modified: map[string]time.Time{}}
	for _, d := range s.Disks {
		step := g.merge
		if slices.Contains(s.Replaced, d.Name) {
			step = g.replace
		}
		if err := step(d); err != nil {
			return err
		}
		info, err := os.Stat(g.DiskPath(d.Name))
		if err != nil {
			return err
		}
		done.Modified[d.Name] = info.ModTime()
	}
	if err := g.save(done); err != nil {
		return err
	}
	for _, d := range s.Disks {
		_ = os.Truncate(g.path(d.Name, nextSuffix, dataSuffix), 0) // otherwise the next update does it
	}
	return g.removeOthers(s.Disks)
}

// replace renames an overlay to its disk.
func (g *Guest) replace(d Disk) error {
	for _, suffix := range []string{sumsSuffix, dataSuffix} {
		from, to := g.path(d.Name, nextSuffix, suffix), g.path(d.Name, suffix)
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue // before a crash
		}
		if err := volume.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := durable.Rename(from, to); err != nil {
			return err
		}
	}
	return nil
}

// merge durably copies an overlay into its disk.
func (g *Guest) merge(d Disk) (err error) {
	var files [4]*os.File
	for i, name := range []string{dataSuffix, sumsSuffix, nextSuffix + dataSuffix, nextSuffix + sumsSuffix} {
		if files[i], err = os.OpenFile(g.path(d.Name, name), os.O_RDWR, 0); err != nil {
			return err
		}
		defer files[i].Close()
	}
	disk, diskSums, next, nextSums := files[0], sumsFile{files[1]}, files[2], sumsFile{files[3]}
	if err := disk.Truncate(d.Bytes); err != nil {
		return err
	}
	_, blocks := cbt.Blocks(0, d.Bytes)
	sums := new(cbt.Sums)
	var writeback durable.Writeback
	for segment := range nextSums.segments(0, blocks) {
		if err := nextSums.read(segment*cbt.SegmentBlocks, sums[:]); err != nil {
			return err
		}
		for first, end := range runs(segment, sums, isSet) {
			g.preserve(d.Name, first, end)
			err = cmp.Or(err, diskSums.write(first, entries(sums, first, end)))
		}
		for first, end := range runs(segment, sums, isZeroed) {
			offset, n := d.bytes(first, end)
			err = cmp.Or(err, zeroRange(disk, offset, n))
		}
		for first, end := range runs(segment, sums, hasData) {
			offset, n := d.bytes(first, end)
			err = cmp.Or(err, reflink.CopyRange(disk, offset, next, offset, n), writeback.Wrote(disk, int(n)))
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(disk.Sync(), diskSums.Sync())
}

// Checksums yields those of a disk in the standby in a directory, by segment, for cbt.Fill. It ends early after an error.
func Checksums(dir string, d Disk) iter.Seq2[int64, *cbt.Sums] {
	return func(yield func(int64, *cbt.Sums) bool) {
		f, err := os.Open((&Guest{dir: dir}).path(d.Name, sumsSuffix))
		if err != nil {
			return
		}
		defer f.Close()
		_, blocks := cbt.Blocks(0, d.Bytes)
		sums := new(cbt.Sums)
		for segment := range (sumsFile{f}).segments(0, blocks) {
			if (sumsFile{f}).read(segment*cbt.SegmentBlocks, sums[:]) != nil {
				return
			}
			for first, end := range runs(segment, sums, isZeroed) {
				clear(entries(sums, first, end))
			}
			if !yield(segment, sums) {
				return
			}
		}
	}
}
