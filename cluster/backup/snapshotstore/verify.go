package snapshotstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A reflink snapshot gets its checksums when it is first verified. Blocks that it shares with a verified snapshot, the
// base, are not read again: they inherit the base's checksums and verification time.
const verificationFile = "verified.json"

type verification struct {
	Time   time.Time `json:"time"` // every block has been read since
	Damage string    `json:"damage,omitempty"`
	// Disk and Offset locate the damage, which other snapshots probably share.
	Disk   string `json:"disk,omitempty"`
	Offset int64  `json:"offset,omitempty"`
}

func (v verification) recent() bool { return time.Since(v.Time).Abs() < restorepoint.VerifyInterval }

// VerifyReflink verifies a snapshot, and records the result for ScanReflink. Damage is not an error.
// siblings are the directories of the guest's other snapshots on this host, the closest in time first.
func VerifyReflink(ctx context.Context, dir fsproxy.Dir, guest string, siblings []string, progress func(done, all int64)) error {
	r, err := OpenReflink(dir, guest)
	if err != nil {
		return nil // ScanReflink reports it
	}
	defer r.Close()
	v := &verifier{Reflink: r, ctx: ctx, progress: progress}
	v.findBase(siblings)
	defer v.setBase(nil)
	if err := v.run(); !errors.Is(err, backupstore.ErrDamaged) {
		return err
	}
	return nil
}

// Suspect reports whether the snapshot was found damaged, or its files may have been modified.
func (r *Reflink) Suspect() bool { return r.touched || r.last.Damage != "" }

// Check compares all data with the checksums, and returns how many bytes it has read of each disk. It records damage.
// A snapshot that has no checksums yet is only read.
func (r *Reflink) Check(ctx context.Context, progress func(done, all int64)) (map[string]int64, error) {
	v := &verifier{Reflink: r, ctx: ctx, progress: progress, readOnly: true}
	err := v.run()
	return v.read, cmp.Or(r.dir.Err(), err)
}

// CheckReflink is backupstore.Check for a reflink snapshot. It returns nothing for any other path. progress may be nil.
func CheckReflink(ctx context.Context, path string, progress func(done, all int64)) (all []backupstore.Checked, err error) {
	dir, err := fsproxy.OpenLocal(path + "/.") // never a FIFO
	if err != nil {
		return nil, nil // it may be an image
	}
	defer dir.Close()
	if !IsReflink(dir) {
		return nil, nil
	}
	r, err := OpenReflink(dir, "")
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if progress == nil {
		progress = func(int64, int64) {}
	}
	read, err := r.Check(ctx, progress)
	for _, disk := range slices.Sorted(maps.Keys(r.Disks)) {
		all = append(all, backupstore.Checked{File: r.file(disk), Time: r.Description.Time, SizeBytes: uint64(r.Disks[disk].Bytes), ReadBytes: uint64(read[disk])})
	}
	return all, err
}

type verifier struct {
	*Reflink
	ctx      context.Context
	progress func(done, all int64)
	readOnly bool                  // create no checksums
	base     *Reflink              // may be nil
	hints    map[verification]bool // where siblings are damaged

	result verification
	read   map[string]int64
	buffer []byte
	pace   func()
}

// findBase chooses the closest intact sibling, preferring one that was verified recently.
func (v *verifier) findBase(siblings []string) {
	v.hints = map[verification]bool{}
	for _, path := range siblings {
		dir, err := fsproxy.OpenLocal(path)
		if err != nil {
			continue
		}
		if s, err := OpenReflink(dir, v.Guest); err == nil {
			if !s.Suspect() && !s.last.Time.IsZero() && (v.base == nil || s.last.recent()) {
				if v.setBase(s); s.last.recent() {
					return
				}
				continue
			}
			v.hints[verification{Disk: s.last.Disk, Offset: s.last.Offset}] = true
			s.Close()
		}
		dir.Close()
	}
}

func (v *verifier) setBase(base *Reflink) {
	if v.base != nil {
		v.base.Close()
		v.base.dir.Close()
	}
	v.base = base
}

func (v *verifier) run() (err error) {
	v.result, v.read, v.buffer = verification{Time: time.Now().UTC()}, map[string]int64{}, make([]byte, readBytes)
	if v.pace = throttle.Pacer(v.ctx, 1); v.readOnly { // a user is waiting
		v.pace = func() {}
	}
	for _, disk := range slices.Sorted(maps.Keys(v.Disks)) {
		if err = v.verifyDisk(disk); err != nil {
			err = fmt.Errorf("%s: %w", v.file(disk), err)
			v.result.Disk, v.result.Damage = disk, err.Error()
			break
		}
	}
	if err != nil && !errors.Is(err, backupstore.ErrDamaged) || err == nil && v.readOnly && v.last.Damage == "" {
		return err
	}
	if recordErr := v.record(); !v.readOnly {
		return cmp.Or(recordErr, err)
	}
	return err
}

func (v *verifier) record() error {
	return v.replace(verificationFile, func(f fsproxy.File) error { return json.NewEncoder(f).Encode(v.result) })
}

// replace writes a file atomically. If a crash loses it, the verification is repeated.
func (v *verifier) replace(name string, write func(fsproxy.File) error) error {
	_ = v.dir.Remove(name + partial)
	if err := v.placeSums(name); err != nil {
		return err
	}
	f, err := v.dir.OpenFile(name+partial, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := cmp.Or(write(f), f.Sync(), f.Close()); err != nil {
		_ = v.dir.Remove(name + partial)
		return err
	}
	return v.dir.Rename(name+partial, name)
}

// placeSums puts a new checksum file on its disk's storage, where it can share blocks with that of the base.
func (v *verifier) placeSums(name string) error {
	disk, isSums := strings.CutSuffix(name, sumsSuffix)
	if _, remote := v.dir.(*fsproxy.Remote); remote || !isSums {
		return nil
	}
	sums, owns := volume.Of(filepath.Join(v.dir.Name(), disk))
	if !owns {
		return nil
	}
	sums.Name = name
	return volume.Create(filepath.Join(v.dir.Name(), name+partial), sums)
}

// sameStorage reports whether the extents of two files can be compared. The disk may have moved between two snapshots.
func sameStorage(a, b *os.File) bool {
	var x, y unix.Stat_t
	return a != nil && b != nil && unix.Fstat(int(a.Fd()), &x) == nil && unix.Fstat(int(b.Fd()), &y) == nil && x.Dev == y.Dev
}

func (v *verifier) verifyDisk(name string) error {
	d, file := diskCheck{verifier: v, name: name, disk: v.Disks[name]}, v.file(name)+sumsSuffix
	fsproxy.Fadvise(d.disk.File, 0, 0, unix.FADV_DONTNEED) // read from the medium
	// Readahead would queue megabytes ahead of guests' flushes, mostly of shared blocks that need no reading.
	fsproxy.Fadvise(d.disk.File, 0, 0, unix.FADV_RANDOM)
	defer fsproxy.Fadvise(d.disk.File, 0, 0, unix.FADV_NORMAL)
	var err error
	var baseSums fsproxy.File
	if v.base != nil && sameStorage(v.base.Disks[name].Local(), d.disk.Local()) && !v.Suspect() {
		if baseSums, _, err = v.base.openFile(file); err == nil { // without them everything is read
			defer baseSums.Close()
		}
	}
	d.sums, _, err = v.openFile(file)
	switch {
	case err == nil:
		defer d.sums.Close()
		return d.verify(baseSums != nil, d.compare)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case v.touched:
		return errModified
	case v.readOnly:
		return d.readAll(func(int64, []byte) error { return nil })
	}
	return v.replace(file, func(f fsproxy.File) error {
		if d.sums = f; baseSums == nil {
			return cmp.Or(f.Truncate(d.sumsSize()), d.readAll(d.store))
		}
		if err := reflink.File(v.ctx, f.(*os.File), baseSums.(*os.File), d.sumsSize(), func(int64) { v.progress(0, d.disk.Bytes) }); err != nil {
			return err
		}
		return d.verify(true, d.store)
	})
}

// verify passes the blocks that differ from the base to use, and compares the others if they are due.
func (d *diskCheck) verify(hasBase bool, use useSums) error {
	if hasBase {
		err := reflink.Diff(d.disk.Local(), d.base.Disks[d.name].Local(), d.disk.Bytes, func(offset, end int64) error { return d.readRange(offset, end, use) })
		if err != nil {
			return err
		}
	}
	for hint := range d.hints {
		if hint.Disk == d.name {
			if err := d.readRange(hint.Offset, hint.Offset+readBytes, d.compare); err != nil {
				return err
			}
		}
	}
	if hasBase && d.base.last.recent() {
		d.result.Time = d.base.last.Time
		return nil
	}
	return d.compareAll()
}
