package backupstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// failingDir is a session that fails after a number of reads.
type failingDir struct {
	fsproxy.Dir
	reads int
}

func (d *failingDir) Err() error {
	if d.reads < 0 {
		return &fs.PathError{Err: fsproxy.ErrUnavailable}
	}
	return nil
}

func (d *failingDir) OpenFile(name string, flag int, perm fs.FileMode) (fsproxy.File, error) {
	if err := d.Err(); err != nil {
		return nil, err
	}
	f, err := d.Dir.OpenFile(name, flag, perm)
	return failingFile{f, d}, err
}

type failingFile struct {
	fsproxy.File
	dir *failingDir
}

func (f failingFile) ReadAt(p []byte, off int64) (int, error) {
	if f.dir.reads--; f.dir.Err() != nil {
		return 0, f.dir.Err()
	}
	return f.File.ReadAt(p, off)
}

// Damage would start a new chain, and a salvage would restore zeros.
func TestAnOutageIsNotDamage(t *testing.T) {
	for _, keys := range []encryption.Keys{{}, rotated(encryption.Keys{})} {
		p, disk := post{T: t, from: t.TempDir()}, patientDisk()
		_, err := p.backUpWith(disk, keys)
		p.ok(err)
		for name, use := range map[string]func(fsproxy.Dir) error{
			"verify": func(dir fsproxy.Dir) error {
				_, err := Verify(t.Context(), dir, p.from, "ehr", 0, nil, keys)
				return err
			},
			"salvage": func(dir fsproxy.Dir) error {
				w, err := OpenBackup(dir, "ehr", 0, keys)
				if err == nil {
					defer w.Close()
					_, err = (&Salvage{Source: w.Disks["disk0"]}).ReadAt(disk, 0)
				}
				return err
			},
		} {
			for reads := 0; ; reads++ {
				dir := &failingDir{p.open(p.from), reads}
				if err := use(dir); dir.Err() == nil {
					p.ok(err)
					break
				} else if !errors.Is(err, fsproxy.ErrUnavailable) || IsDamage(err) {
					t.Errorf("%s after %d reads, encrypted %t: %v", name, reads, keys.Enabled(), err)
				}
			}
		}
	}
}

// flakyDir passes each access to an image through fault. offset is -1 unless it is a read.
type flakyDir struct {
	fsproxy.Dir
	fault func(offset int64, data []byte) error
}

func (d flakyDir) fail(name string, offset int64, data []byte) error {
	if strings.Contains(name, suffix) && !strings.Contains(name, verificationDir) {
		if err := d.fault(offset, data); err != nil {
			return &fs.PathError{Op: "access", Path: name, Err: err}
		}
	}
	return nil
}

func (d flakyDir) OpenFile(name string, flag int, perm fs.FileMode) (fsproxy.File, error) {
	if err := d.fail(name, -1, nil); err != nil {
		return nil, err
	}
	f, err := d.Dir.OpenFile(name, flag, perm)
	return flakyFile{f, d}, err
}

type flakyFile struct {
	fsproxy.File
	dir flakyDir
}

func (f flakyFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if err := f.dir.fail(f.Name(), off, p); err != nil {
		return 0, err
	}
	return n, err
}

// verifyAndRestore reads a backup in the three ways that can record damage or replace it with zeros.
func verifyAndRestore(p post, keys encryption.Keys, disk []byte, newDir func() fsproxy.Dir) (errs [3]error) {
	points, err := Verify(p.Context(), newDir(), p.from, "ehr", 0, nil, keys)
	if p.ok(err); points[len(points)-1].Damage != "" {
		errs[0] = ErrDamaged
	} else {
		errs[0] = Unreadable(points)
	}
	for i, salvage := range []bool{false, true} {
		dir := newDir()
		w, err := OpenBackup(dir, "ehr", 0, keys)
		if err == nil {
			source, got := Source(w.Disks["disk0"]), make([]byte, len(disk))
			if salvage {
				source = &Salvage{Source: source}
			}
			if _, err = source.ReadAt(got, 0); err == nil && !bytes.Equal(got, disk) {
				err = ErrDamaged
			}
			w.RecordDamage(dir)
			w.Close()
		}
		errs[i+1] = err
	}
	return errs
}

// An outage begins at each access in turn. A short one goes unnoticed, and a long one leaves no record.
func TestFileServerErrorsAreRetried(t *testing.T) {
	for _, keys := range []encryption.Keys{{}, rotated(encryption.Keys{})} {
		p, disk := post{T: t, from: t.TempDir()}, patientDisk()
		for range 2 {
			disk[0]++
			_, err := p.backUpWith(disk, keys)
			p.ok(err)
		}
		root := p.open(p.from)
		for _, errno := range []unix.Errno{unix.EHOSTDOWN, unix.EIO} {
			for _, lasts := range []time.Duration{3 * time.Second, time.Hour} {
				for first, hit := 0, true; hit; first += 1 + first/8 {
					hit = false
					what := fmt.Sprintf("%v for %v from access %d, encrypted %t", errno, lasts, first, keys.Enabled())
					synctest.Test(t, func(t *testing.T) {
						for i, err := range verifyAndRestore(p, keys, disk, func() fsproxy.Dir {
							left, until := first, time.Time{}
							return flakyDir{root, func(int64, []byte) error {
								if left--; left == -1 {
									hit, until = true, time.Now().Add(lasts)
								}
								if time.Now().Before(until) {
									return errno
								}
								return nil
							}}
						}) {
							if err != nil && (lasts < retryTimeout || !IsUnreadable(err) || IsDamage(err)) {
								t.Fatalf("%s, reader %d: %v", what, i, err)
							}
						}
					})
					if points, err := Scan(t.Context(), root, p.from, "ehr", keys); err != nil || !points[1].Intact() {
						t.Fatalf("%s: %+v, %v", what, points, err)
					}
				}
			}
		}
	}
}

func TestOnlyRepeatableDamageIsRecorded(t *testing.T) {
	inData := func(offset int64, data []byte) bool {
		return offset <= ClusterBytes && ClusterBytes < offset+int64(len(data))
	}
	for name, c := range map[string]struct {
		errno error // nil: a bit is flipped
		times int
		want  error
	}{
		"a flipped bit in transit": {nil, 1, nil},
		"a flipped bit on disk":    {nil, 1 << 30, ErrDamaged},
		"a sector that recovers":   {unix.EIO, 5, nil},
		"a bad sector":             {unix.EIO, 1 << 30, ErrDamaged},
		"timeouts in one range":    {unix.ETIMEDOUT, 1 << 30, fsproxy.ErrUnavailable},
	} {
		p, disk := post{T: t, from: t.TempDir()}, patientDisk()
		_, err := p.backUpWith(disk, encryption.Keys{})
		p.ok(err)
		root := p.open(p.from)
		synctest.Test(t, func(t *testing.T) {
			for i, err := range verifyAndRestore(p, encryption.Keys{}, disk, func() fsproxy.Dir {
				left := c.times
				return flakyDir{root, func(offset int64, data []byte) error {
					if !inData(offset, data) || left == 0 {
						return nil
					}
					left--
					data[0] ^= 1
					return c.errno
				}}
			}) {
				if !errors.Is(err, c.want) {
					t.Errorf("%s, reader %d: %v, want %v", name, i, err, c.want)
				}
			}
		})
		if points, err := Scan(t.Context(), root, p.from, "ehr", encryption.Keys{}); err != nil || points[0].Intact() == (c.want == ErrDamaged) {
			t.Errorf("%s: %+v, %v", name, points, err)
		}
	}
}
