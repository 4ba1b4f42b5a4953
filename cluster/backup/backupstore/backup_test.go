package backupstore

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// take makes the first backup of disks in a directory, which describes its guest.
func take(t *testing.T, dir string, disks map[string][]byte) {
	t.Helper()
	var names []string
	for name := range disks {
		names = append(names, "g-"+name)
	}
	s, err := begin(t, dir, names...)
	if err == nil {
		err = s.Describe(Description{Spec: raftstate.Spec{CPUs: 3, Cmdline: "odd"}, UUID: "u"})
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		data := disks[strings.TrimPrefix(name, "g-")]
		f, err := os.Create(filepath.Join(t.TempDir(), "raw"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		// Holes that don't end with a cluster, and a file that ends before its disk.
		for at := 0; at < len(data); at += 4096 {
			if piece := data[at:min(at+4096, len(data))]; len(bytes.Trim(piece, "\x00")) > 0 {
				if _, err := f.WriteAt(piece, int64(at)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		if err := s.Take(t.Context(), i, Raw{File: f, Bytes: int64(len(data))}, func(int64) {}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOneBackupWithAllOfItsDisks(t *testing.T) {
	disk := make([]byte, 3<<20+512)
	for _, at := range []int{0, 20000, ClusterBytes - 3, 1<<20 + 5000, 2<<20 + 9000} {
		copy(disk[at:], "written")
	}
	disks := map[string][]byte{"disk0": disk, "vars": []byte(strings.Repeat("v", 512))}
	dir, other := t.TempDir(), t.TempDir()
	take(t, dir, disks)
	take(t, other, disks)
	backup(t, dir, []string{"g-disk0", "g-vars"}, [][]byte{disk, disks["vars"]}) // as before there were descriptions
	backup(t, dir, []string{"g-disk0-disk0"}, [][]byte{disk})                    // of another guest
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for asked, want := range map[int]int{0: 2, 1: 1} {
		w, err := OpenBackup(root, "g", asked, encryption.Keys{})
		if err != nil {
			t.Fatal(err)
		}
		if d := w.Description; w.Number != want || len(w.Disks) != 2 || (d != nil) != (want == 1) || d != nil && (d.Spec.CPUs != 3 || d.UUID != "u") {
			t.Errorf("backup %d: %+v", asked, w)
		}
		got := make([]byte, len(disk))
		if err := Walk(t.Context(), w.Disks["disk0"], func(b []byte, off int64) error { copy(got[off:], b); return nil }, func(int64) {}); err != nil || !bytes.Equal(got, disk) {
			t.Errorf("backup %d has another disk: %v", asked, err)
		}
		if n, err := DataBytes(t.Context(), w.Disks["disk0"]); n != 4*ClusterBytes || err != nil {
			t.Errorf("%d bytes of data, %v", n, err)
		}
		w.Close()
	}
	fails := func(guest string, number int, want string) {
		t.Helper()
		if _, err := OpenBackup(root, guest, number, encryption.Keys{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v has no %q", err, want)
		}
	}
	fails("h", 0, "--to` was found")
	fails("g", 7, "the last one 2")
	if err := root.Remove("g-vars.2.qcow2"); err != nil {
		t.Fatal(err)
	}
	fails("g", 0, "has 2 disks, but 1 were found")
	if err := os.Rename(filepath.Join(other, "g-vars.1.qcow2"), filepath.Join(dir, "g-vars.1.qcow2")); err != nil {
		t.Fatal(err)
	}
	fails("g", 1, "from different backups")
	if !bytes.Equal(throughQEMU(t, filepath.Join(dir, "g-disk0.1.qcow2")), disk) {
		t.Error("qemu-img reads another disk from an image with a description")
	}
}

func TestBackupAfterAllDisksWereReplaced(t *testing.T) {
	dir, data := t.TempDir(), []byte(strings.Repeat("d", 512))
	take(t, dir, map[string][]byte{"disk0": data})
	take(t, dir, map[string][]byte{"disk1": data})
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for i, name := range []string{"disk0", "disk1"} {
		w, err := OpenBackup(root, "g", i+1, encryption.Keys{})
		if err != nil {
			t.Fatal(err)
		}
		if w.Close(); len(w.Disks) != 1 || w.Disks[name] == nil {
			t.Errorf("backup %d has %v", i+1, w.Disks)
		}
	}
}
