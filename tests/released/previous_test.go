package released

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
)

var previousContent = []byte("before the resync")

func openInterrupted(t *testing.T, dir string) *store.Store {
	s, err := store.Open(t.Context(), store.Config{
		Guest: "g", Journal: filepath.Join(dir, "journal"), CopyPrevious: true,
		Disks: []store.DiskConfig{{Path: filepath.Join(dir, "disk0.raw"), Size: 4096}},
	})
	noError(t, err)
	return s
}

func TestWritePreviousFixture(t *testing.T) {
	if *writeFixtures == "" {
		t.Skip("needs -write-fixtures: it runs once for each release")
	}
	dir := t.TempDir()
	s := openInterrupted(t, dir)
	_, err := s.Disks()[0].WriteAt(previousContent, 0)
	noError(t, err, s.MarkOutdated(1))
	resync, err := s.BeginPreseed(2)
	noError(t, err)
	noError(t, resync.Write(checkpoint.DiskWrite{Data: []byte("torn")}), s.Close())
	pack(t, dir, "testdata/previous/"+*writeFixtures+".tar.gz")
}

// A resync that a release has left unfinished is rolled back.
func TestFixturePrevious(t *testing.T) {
	eachTarball(t, "testdata/previous", func(t *testing.T, tarball string) {
		dir := t.TempDir()
		unpack(t, tarball, dir)
		s := openInterrupted(t, dir)
		noError(t, s.RollBack(func(time.Time) error { return nil }))
		m, err := s.Marker()
		noError(t, err, s.Close())
		if disk := read(t, dir+"/disk0.raw"); m.State != diskstate.Outdated || !bytes.HasPrefix(disk, previousContent) {
			t.Errorf("the disk is %s, and begins with %q", m.State, disk[:len(previousContent)])
		}
	})
}
