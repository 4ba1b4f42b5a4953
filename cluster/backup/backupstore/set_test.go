package backupstore

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

func begin(t *testing.T, dir string, names ...string) (*Set, error) {
	t.Helper()
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Begin(root, names)
	if err == nil {
		t.Cleanup(func() { s.Close() })
	}
	return s, err
}

// What lies in the directory is left alone, unless a backup has left it that broke off.
func TestDirectoriesOfASeries(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.WriteFile(at("d.partial"), []byte("a backup that broke off"), 0o600), os.WriteFile(at("d.9.qcow2.old"), nil, 0o600), os.WriteFile(at("dd.7.qcow2"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	s, err := begin(t, dir, "d")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := begin(t, dir, "other", "d"); err == nil || !strings.Contains(err.Error(), "written by another backup") {
		t.Errorf("two at once: %v", err)
	}
	if _, err := os.Stat(at("other.partial")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file of a backup that did not begin: %v", err)
	}
	if _, err := s.Finish(0); !errors.Is(err, ErrUnknown) {
		t.Errorf("a disk of which nothing is known: %v", err)
	}
	if err := errors.Join(s.Resize(0, 100000), s.WriteAt(0, []byte("data"), 99996)); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{
		"another disk": s.Resize(1, 5), "a second size": s.Resize(0, 5), "behind the end": s.WriteAt(0, []byte("data"), 99997), "before the beginning": s.Zero(0, -ClusterBytes, 5),
		"a part of a cluster": s.Zero(0, 0, 5),
	} {
		if err == nil {
			t.Errorf("%s is taken", what)
		}
	}
	if note, err := s.Finish(0); err != nil || !strings.HasPrefix(note, "d.1.qcow2") {
		t.Fatal(note, err)
	}
	if err := s.WriteAt(0, []byte("late"), 0); !errors.Is(err, ErrUnknown) {
		t.Errorf("an image is changed that has its name: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if got := read(t, at("d.1.qcow2")); string(got[99996:]) != "data" || len(got) != 100000 {
		t.Errorf("%d bytes, %q", len(got), got[99996:])
	}

	// A user with write access to the directory puts other files there.
	if err := os.Symlink("/etc/hostname", at("link.partial")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unix.Mkfifo(at("pipe.partial"), 0o600), os.Mkdir(at("dir.partial"), 0o700), unix.Mkfifo(at("image.1.qcow2"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"link", "pipe", "dir"} {
		if _, err := begin(t, dir, name); err == nil {
			t.Errorf("a %s is taken for a file of a backup", name)
		}
		if _, err := os.Lstat(at(name + ".partial")); err != nil {
			t.Error(err)
		}
	}
	if s, err = begin(t, dir, "image"); err != nil {
		t.Fatal(err)
	}
	if err := s.Resize(0, 5); err != nil {
		t.Fatal(err)
	}
	if note, err := s.Finish(0); err != nil || !strings.Contains(note, "not a regular file") {
		t.Errorf("a pipe in the place of the last image: %q, %v", note, err)
	}
}

// A smaller disk than before begins the series anew, and so does one that builds on too many images.
func TestWhatASeriesBuildsOn(t *testing.T) {
	dir := t.TempDir()
	backup(t, dir, []string{"d"}, [][]byte{make([]byte, 1024)})
	if note := backup(t, dir, []string{"d"}, [][]byte{make([]byte, 512)}); !strings.Contains(note, "because d.1.qcow2 is from a larger disk") {
		t.Error(note)
	}
	for n := range MaxChain {
		note := backup(t, dir, []string{"d"}, [][]byte{bytes.Repeat([]byte{byte(n + 1)}, 512)})
		if full := strings.Contains(note, "has reached the limit of 127 earlier backups in its chain"); full != (n == MaxChain-1) {
			t.Fatalf("backup %d: %s", n, note)
		}
	}
	if _, err := exec.LookPath("qemu-img"); err == nil { // whose files are all open at once
		if got := throughQEMU(t, filepath.Join(dir, "d.129.qcow2")); !bytes.Equal(got, bytes.Repeat([]byte{MaxChain - 1}, 512)) {
			t.Errorf("qemu-img finds %v", got)
		}
	}
	all, err := Check(t.Context(), dir, nil, encryption.Keys{})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range all {
		if i.Error != "" {
			t.Errorf("%s: %s", i.File, i.Error)
		}
	}
}

// The reference counts of a large image fill more than one cluster.
func TestReferenceCounts(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, used := range []int64{1, 1<<15 - 2, 1<<15 - 1, 1 << 15, 5<<15 + 7} {
		if err := f.Truncate(0); err != nil {
			t.Fatal(err)
		}
		w := newWriter(f, 1<<30, nil)
		w.l1[1] = flagCopied | 3*ClusterBytes
		tables, end, err := w.writeRefcounts(used * ClusterBytes)
		if err != nil {
			t.Fatal(err)
		}
		places := make([]byte, tables*ClusterBytes)
		if _, err := f.ReadAt(places, used*ClusterBytes); err != nil {
			t.Fatal(err)
		}
		counts := make([]byte, ClusterBytes)
		for n := int64(0); n < end/ClusterBytes; n++ {
			if k := n % (ClusterBytes / 2); k == 0 {
				if _, err := f.ReadAt(counts, int64(be.Uint64(places[n/(ClusterBytes/2)*8:]))); err != nil {
					t.Fatal(err)
				}
			}
			want := uint16(1)
			if n == 4 || n == 5 {
				want = 0
			}
			if got := be.Uint16(counts[n%(ClusterBytes/2)*2:]); got != want {
				t.Fatalf("%d clusters: number %d is used %d times, want %d", used, n, got, want)
			}
		}
	}
}
