package store

import (
	"bytes"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// busyGuest writes before and after a point in time that it chooses, and keeps what it overwrites afterwards.
type busyGuest struct {
	t    *testing.T
	s    *Store
	view *View
}

func (g *busyGuest) write(text string, at int64) {
	if _, err := g.s.Disks()[0].WriteAt([]byte(text), at); err != nil {
		g.t.Error(err)
	}
}

func (g *busyGuest) Freeze() error {
	g.write("before", 0)
	g.write("before", cbt.BlockBytes)
	g.view = newView(g.t, g.s, 0, 0)
	g.view.BeginNow()
	g.write("later!", 0)
	g.write("later!", 2*cbt.BlockBytes)
	return g.s.Disks()[0].Zero(cbt.BlockBytes, 512, false)
}

func (g *busyGuest) ReadDisk(disk int, p []byte, at int64) error {
	_, err := g.view.Disks[disk].ReadAt(p, at)
	return err
}

func (g *busyGuest) Thaw() error {
	g.write("at last", 3*cbt.BlockBytes)
	return nil
}

func TestABackupAtAPointInTimeThatAnotherKeeps(t *testing.T) {
	cfg, to := twoDisks(t, 1<<20)
	g := &busyGuest{t, open(t, cfg), nil}
	if err := takeOver(g.s, 5, 0); err != nil {
		t.Fatal(err)
	}
	g.write("early", 3*cbt.BlockBytes)
	if _, err := g.s.Backup(t.Context(), files(to...), BackupOptions{Frozen: g}); err != nil {
		t.Fatal(err)
	}
	want := make([]byte, 1<<20)
	copy(want, "before")
	copy(want[cbt.BlockBytes:], "before")
	copy(want[3*cbt.BlockBytes:], "early")
	if got, err := os.ReadFile(to[0].Name()); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the backup has %q, %v", bytes.ReplaceAll(got, []byte{0}, nil), err)
	}
}
