package backupstore_test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestPackedBackupsSurviveEveryCrash(t *testing.T) {
	in := func(path string, do func(fsproxy.Dir) error) error {
		dir, err := fsproxy.OpenLocal(path)
		if err != nil {
			return err
		}
		defer dir.Close()
		return do(dir)
	}
	shim.EveryCrash(t, shim.Record(t, func(path string, note func(string)) error {
		return in(path, func(dir fsproxy.Dir) error { return backupstoretest.BackUpAndPrune(dir, note) })
	}), func(path string, notes []string) error {
		return in(path, func(dir fsproxy.Dir) error { return backupstoretest.CheckInterrupted(dir, notes) })
	})
}

// cutDir loses its connection at some change, which has taken effect although its response is lost.
type cutDir struct {
	fsproxy.Dir
	left chan struct{} // a token for each change that succeeds
}

func (d cutDir) Err() error {
	if len(d.left) == 0 {
		return fsproxy.ErrUnavailable
	}
	return nil
}

func (d cutDir) change(do func() error) error {
	select {
	case <-d.left:
		return cmp.Or(do(), d.Err())
	default:
		return fsproxy.ErrUnavailable
	}
}

func (d cutDir) Rename(from, to string) error {
	return d.change(func() error { return d.Dir.Rename(from, to) })
}
func (d cutDir) Remove(name string) error {
	return d.change(func() error { return d.Dir.Remove(name) })
}

func (d cutDir) OpenRoot(name string) (fsproxy.Dir, error) {
	dir, err := d.Dir.OpenRoot(name)
	return cutDir{dir, d.left}, err
}

func (d cutDir) OpenFile(name string, flag int, perm fs.FileMode) (f fsproxy.File, err error) {
	if flag&os.O_CREATE == 0 {
		return d.Dir.OpenFile(name, flag, perm)
	}
	if err = d.change(func() (err error) { f, err = d.Dir.OpenFile(name, flag, perm); return err }); err != nil && f != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, err
}

func TestPackedBackupsSurviveEveryLostConnection(t *testing.T) {
	for changes, finished := 1, false; !finished; changes++ {
		local, notes := backupstoretest.Must(fsproxy.OpenLocal(t.TempDir())), []string(nil)
		dir := cutDir{local, make(chan struct{}, changes)}
		for range changes {
			dir.left <- struct{}{}
		}
		finished = backupstoretest.BackUpAndPrune(dir, func(n string) { notes = append(notes, n) }) == nil
		if err := cmp.Or(backupstoretest.CheckInterrupted(local, notes), local.Close()); err != nil || finished && changes < 10 || changes > 200 {
			t.Fatalf("after %d changes: %v", changes, err)
		}
	}
}

// A cancelled backup has no session left to remove its packs with.
func TestACancelledBackupNamesItsPacks(t *testing.T) {
	path, data := t.TempDir(), make([]byte, 24<<20)
	rand.Read(data)
	dir := cutDir{backupstoretest.Must(fsproxy.OpenLocal(path)), make(chan struct{}, 3)}
	for range cap(dir.left) { // the index, and the creation and the renaming of a pack
		dir.left <- struct{}{}
	}
	set := backupstoretest.Must(backupstore.Begin(dir, []string{"g-disk0"}))
	set.Pack(0)
	removed := 0
	set.Abandoned = func(files []string) {
		for _, name := range files {
			if os.Remove(path+"/"+name) == nil {
				removed++
			}
		}
	}
	backupstoretest.Check(cmp.Or(set.Resize(0, int64(len(data))), set.WriteAt(0, data, 0)))
	set.Close()
	if left, err := os.ReadDir(path + "/g-disk0.packs"); err != nil || removed != 1 || len(left) > 0 {
		t.Errorf("%d were removed, and %v are left: %v", removed, left, err)
	}
}
