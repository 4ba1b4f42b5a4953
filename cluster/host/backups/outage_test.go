package backups

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/pollux-ha/pollux/internal/base/encryption"
	"github.com/pollux-ha/pollux/internal/base/fsproxy"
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
				w, err := OpenWhole(dir, "ehr", 0, keys)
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
