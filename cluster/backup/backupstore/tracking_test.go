package backupstore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

func TestStoppedGuestIsTracked(t *testing.T) {
	dir, data := t.TempDir(), make([]byte, 3*ClusterBytes+512)
	path, number := filepath.Join(t.TempDir(), "disk0.raw"), 0
	replace := func() {
		rand.Read(data[ClusterBytes:])
		if err := errors.Join(os.WriteFile(path+".new", data, 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	backUp := func(mode int, size int64) {
		t.Helper()
		f, err := os.OpenFile(path, mode, 0)
		root, noRoot := fsproxy.OpenLocal(dir)
		if err = errors.Join(err, noRoot); err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		set, err := Begin(root, []string{"g-disk0"})
		if err != nil {
			t.Fatal(err)
		}
		defer set.Close()
		if mismatches, err := set.TakeTracked(t.Context(), 0, Raw{File: f, Bytes: size}, func(int64) {}); err != nil || mismatches != 0 {
			t.Fatal(mismatches, err)
		}
		number++
		chain, err := Open(filepath.Join(dir, imageName("g-disk0", number)), encryption.Keys{})
		if err != nil {
			t.Fatal(err)
		}
		defer chain.Close()
		got := make([]byte, len(data))
		if _, err := chain.ReadAt(got, 0); err != nil || !bytes.Equal(got, data) || chain.Size() != size {
			t.Fatalf("backup %d differs from the disk: %v", number, err)
		}
	}
	replace()
	backUp(os.O_RDONLY, int64(len(data)))
	backUp(os.O_WRONLY, int64(len(data))) // any read would fail
	backUp(os.O_WRONLY, MaxBytes)         // a larger size is pending
	replace()
	backUp(os.O_RDONLY, MaxBytes)

	// A link in the cache's place is not followed.
	if err := errors.Join(os.Remove(path+cbt.Suffix), os.Symlink(path, path+cbt.Suffix)); err != nil {
		t.Fatal(err)
	}
	backUp(os.O_RDONLY, MaxBytes)
}
