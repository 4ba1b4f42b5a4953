package diskimage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// A backup is restored from its image and those that it builds on, without qemu-img. What is damaged is refused.
func TestRestoreABackup(t *testing.T) {
	t.Setenv("PATH", "")
	dir := t.TempDir()
	disk := make([]byte, 40<<20)
	for n := range 3 {
		copy(disk[n<<23:], bytes.Repeat([]byte{byte(n + 1)}, 3<<20))
		root, err := fsproxy.OpenLocal(dir)
		if err != nil {
			t.Fatal(err)
		}
		s, err := backupstore.Begin(root, []string{"ehr-disk0"})
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(s.Resize(0, int64(len(disk))), s.WriteAt(0, disk, 0))
		if _, end := s.Finish(0); errors.Join(err, end, s.Close()) != nil {
			t.Fatal(err, end)
		}
	}
	last, to := filepath.Join(dir, "ehr-disk0.3.qcow2"), filepath.Join(t.TempDir(), "disk0.raw")
	if err := os.WriteFile(to, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	i, err := Identify(t.Context(), last, "")
	if err != nil || i.Format != QCOW2 || i.SizeBytes != uint64(len(disk)) || !strings.Contains(strings.Join(i.Notes, " "), "chain of 3 images") {
		t.Errorf("%+v, %v", i, err)
	}
	if _, err := Import(t.Context(), last, to, Options{Replace: true, piece: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(to); err != nil || !bytes.Equal(got, disk) {
		t.Errorf("the disk is not what it was: %v", err)
	}
	image, _ := os.ReadFile(last)
	for _, damaged := range []bool{true, false} {
		image[backupstore.ClusterBytes+3<<20] ^= 1 // the table
		os.WriteFile(last, image, 0o600)
		if _, err := Import(t.Context(), last, to, Options{Replace: true}); errors.Is(err, backupstore.ErrDamaged) != damaged {
			t.Errorf("table damaged: %v: %v", damaged, err)
		}
	}
	first := filepath.Join(dir, "ehr-disk0.1.qcow2")
	f, err := os.OpenFile(first, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("x"), 70000); err != nil {
		t.Fatal(err)
	}
	f.Close()
	i, err = Import(t.Context(), last, to+".salvaged", Options{Salvage: true})
	if got, _ := os.ReadFile(to + ".salvaged"); err != nil || len(i.Lost) != 1 || i.Lost[0].End() != backupstore.ClusterBytes || !bytes.Equal(got[backupstore.ClusterBytes:], disk[backupstore.ClusterBytes:]) {
		t.Errorf("salvage: %+v, %v", i, err)
	}
	if _, err := Import(t.Context(), last, to, Options{Replace: true}); err == nil || !strings.Contains(err.Error(), "ehr-disk0.1.qcow2: it is damaged") {
		t.Errorf("an image is damaged: %v", err)
	}
	if got, err := os.ReadFile(to); err != nil || !bytes.Equal(got, disk) {
		t.Errorf("the disk from before is gone: %v", err)
	}
	if err := os.Remove(first); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), last, to, Options{Replace: true}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "which is missing") {
		t.Errorf("an image is missing: %v", err)
	}
}
