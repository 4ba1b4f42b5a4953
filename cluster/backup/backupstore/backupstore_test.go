package backupstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// backup makes one of disks in memory, as a guest's process does: a first pass in order, and then pieces that have changed meanwhile.
func backup(t *testing.T, dir string, names []string, disks [][]byte, later ...func(*Set)) string {
	t.Helper()
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Begin(root, names)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for i, data := range disks {
		if data == nil {
			continue
		}
		if err := s.Resize(i, int64(len(data))); err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(data); {
			n := min(1<<20, len(data)-at)
			if piece := data[at:][:n]; bytes.Equal(piece, make([]byte, n)) {
				err = s.Zero(i, int64(at), int64(n))
			} else {
				err = s.WriteAt(i, piece, int64(at))
			}
			if err != nil {
				t.Fatal(err)
			}
			at += n
		}
	}
	for _, fn := range later {
		fn(s)
	}
	var note string
	for i, data := range disks {
		if data == nil {
			continue
		}
		if note, err = s.Finish(i); err != nil {
			t.Fatal(err)
		}
	}
	return note
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	c, err := Open(path, encryption.Keys{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b := make([]byte, c.Size())
	if _, err := c.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if n, err := c.ReadAt(make([]byte, 2), c.Size()-1); n != 1 || err != io.EOF {
		t.Errorf("at the end: %d, %v", n, err)
	}
	return b
}

// throughQEMU reads an image as anybody does who has no Pollux.
func throughQEMU(t *testing.T, path string) []byte {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "raw")
	for _, args := range [][]string{{"check", path}, {"convert", "-O", "raw", path, raw}} {
		if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil || args[0] == "check" && !strings.Contains(string(out), "No errors were found") {
			t.Fatalf("qemu-img %v: %v\n%s", args, err, out)
		}
	}
	b, err := os.ReadFile(raw)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A disk changes from backup to backup, also in size, and each of them has it as it was. qemu-img reads the same.
func TestSeries(t *testing.T) {
	_, noQEMU := exec.LookPath("qemu-img")
	dir := t.TempDir()
	random := rand.New(rand.NewPCG(1, 2))
	fill := func(b []byte) {
		for i := range b {
			b[i] = byte(random.Uint32())
		}
	}
	disk, vars := make([]byte, 80*ClusterBytes+512), make([]byte, 512)
	fill(disk[3*ClusterBytes:][:40*ClusterBytes])
	fill(vars)
	var want [][]byte
	for n := 1; n <= 6; n++ {
		changes := 20
		switch n {
		case 2:
			fill(disk[10*ClusterBytes+5:][:3])
			clear(disk[3*ClusterBytes:][:2*ClusterBytes])
		case 3:
			changes = 0
		case 4: // it has grown, and has data where it had none
			disk = append(disk, make([]byte, 9*ClusterBytes)...)
			fill(disk[84*ClusterBytes:][:4*ClusterBytes])
		case 5:
			clear(disk[20*ClusterBytes:])
		}
		note := backup(t, dir, []string{"ehr-disk0", "", "ehr-vars"}, [][]byte{disk, nil, vars}, func(s *Set) {
			for range changes { // what a guest writes while it is copied comes in smaller pieces
				at := random.IntN(len(disk)/16384) * 16384
				piece := disk[at:][:16384]
				if random.IntN(3) == 0 {
					clear(piece)
				} else {
					fill(piece[:1000])
				}
				if err := s.WriteAt(0, piece, int64(at)); err != nil {
					t.Fatal(err)
				}
			}
		})
		if whole := strings.Contains(note, "full backup"); whole != (n == 1) || len(strings.Split(note, "\n")) != 2 {
			t.Errorf("backup %d: %s", n, note)
		}
		want = append(want, bytes.Clone(disk))
	}
	if info, err := os.Stat(filepath.Join(dir, "ehr-disk0.3.qcow2")); err != nil || info.Size() > 8*ClusterBytes {
		t.Errorf("a backup in which nothing has changed: %v, %v", info, err)
	}
	for n, want := range want {
		path := filepath.Join(dir, fmt.Sprintf("ehr-disk0.%d.qcow2", n+1))
		if !bytes.Equal(read(t, path), want) {
			t.Errorf("backup %d is not what the disk was", n+1)
		}
		if noQEMU == nil && !bytes.Equal(throughQEMU(t, path), want) {
			t.Errorf("qemu-img finds another disk in backup %d", n+1)
		}
	}
	if !bytes.Equal(read(t, filepath.Join(dir, "ehr-vars.6.qcow2")), vars) {
		t.Error("the variables are not what they were")
	}
	all, err := Check(t.Context(), dir, nil, encryption.Keys{})
	if err != nil || len(all) != 12 {
		t.Fatalf("%d images, %v", len(all), err)
	}
	for _, i := range all {
		if i.Error != "" {
			t.Errorf("%s: %s", i.File, i.Error)
		}
	}
	if err := os.Remove(filepath.Join(dir, "ehr-vars.6.qcow2")); err != nil {
		t.Fatal(err)
	}
	if all, err := Check(t.Context(), dir, nil, encryption.Keys{}); err != nil || len(all) != 11 || all[5].Error != "its backup has 2 disks, but 1 were found" {
		t.Errorf("a backup without its second disk: %+v, %v", all, err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*"+partial)); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
	if noQEMU != nil {
		t.Skip("needs qemu-img: apt-get install qemu-utils")
	}
}

// Where data begin and end is known without reading them.
func TestPlacesOfData(t *testing.T) {
	dir := t.TempDir()
	disk := make([]byte, 600<<20)
	copy(disk[5*ClusterBytes+100:], "data")
	copy(disk[6*ClusterBytes:], "more")
	copy(disk[599<<20:], "last")
	backup(t, dir, []string{"d"}, [][]byte{disk})
	if _, err := exec.LookPath("qemu-img"); err == nil { // it counts clusters in two parts of a disk otherwise than in one
		if got := throughQEMU(t, filepath.Join(dir, "d.1.qcow2")); !bytes.Equal(got, disk) {
			t.Error("qemu-img finds another disk")
		}
	}
	c, err := Open(filepath.Join(dir, "d.1.qcow2"), encryption.Keys{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for at, want := range map[int64][2]int64{
		0: {5 * ClusterBytes, 0}, 5*ClusterBytes + 7: {5*ClusterBytes + 7, 7 * ClusterBytes}, 7 * ClusterBytes: {599 << 20, 7 * ClusterBytes},
		599<<20 + 1: {599<<20 + 1, 599<<20 + ClusterBytes}, 600 << 20: {600 << 20, 600 << 20},
	} {
		data, err1 := c.NextData(at)
		end, err2 := c.DataUntil(at)
		if err := errors.Join(err1, err2); err != nil || data != want[0] || end != want[1] && want[1] != 0 {
			t.Errorf("from %d on: data at %d until %d, %v; want %v", at, data, end, err, want)
		}
	}
}

// Whatever happens to a file is found, and named. The next backup is whole again where it has to be.
func TestDamage(t *testing.T) {
	disk := make([]byte, 3<<20)
	for i := range disk {
		disk[i] = byte(i * i >> 7)
	}
	for name, c := range map[string]struct {
		harm  func(t *testing.T, path func(int) string)
		wrong []int  // of three backups
		next  string // the note expected for the next backup
	}{
		"nothing": {func(*testing.T, func(int) string) {}, nil, "differ from d.3.qcow2"},
		"data":    {func(t *testing.T, path func(int) string) { flip(t, path(2), ClusterBytes+5) }, []int{2, 3}, "differ from"},
		"table":   {func(t *testing.T, path func(int) string) { flip(t, path(3), 2*ClusterBytes+9) }, []int{3}, "without readable checksums"},
		"header":  {func(t *testing.T, path func(int) string) { flip(t, path(3), 27) }, []int{3}, "full backup, because d.3.qcow2: it is damaged"},
		"cut off": {func(t *testing.T, path func(int) string) {
			if err := os.Truncate(path(3), 3*ClusterBytes); err != nil {
				t.Fatal(err)
			}
		}, []int{3}, "full backup, because d.3.qcow2: it is damaged"},
		"a missing one": {func(t *testing.T, path func(int) string) {
			if err := os.Remove(path(1)); err != nil {
				t.Fatal(err)
			}
		}, []int{2, 3}, "depends on d.1.qcow2, which is missing"},
		"another one": {func(t *testing.T, path func(int) string) {
			b, err := os.ReadFile(path(3))
			if err == nil {
				err = os.WriteFile(path(2), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}, []int{2, 3}, "full backup, because"},
		"a foreign one": {func(t *testing.T, path func(int) string) {
			if err := os.WriteFile(path(3), []byte("text"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, []int{3}, "full backup, because d.3.qcow2: it is not an image"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := func(n int) string { return filepath.Join(dir, fmt.Sprintf("d.%d.qcow2", n)) }
			for n := range 3 {
				disk[0] = byte(n)
				backup(t, dir, []string{"d"}, [][]byte{disk})
			}
			c.harm(t, path)
			all, err := Check(t.Context(), dir, nil, encryption.Keys{})
			if err != nil {
				t.Fatal(err)
			}
			encoded, err := json.Marshal(all)
			if err != nil {
				t.Fatal(err)
			}
			for _, i := range all {
				wrong := false
				for _, n := range c.wrong {
					wrong = wrong || i.File == fmt.Sprintf("d.%d.qcow2", n)
				}
				if wrong != (i.Error != "") {
					t.Errorf("%s is wrong: %v; reported: %s", i.File, wrong, encoded)
				}
			}
			disk[0] = 77
			if err := os.RemoveAll(filepath.Join(dir, verificationDir)); err != nil { // as if it had never been verified
				t.Fatal(err)
			}
			if note := backup(t, dir, []string{"d"}, [][]byte{disk}); !strings.Contains(note, c.next) {
				t.Errorf("note for the next backup: %s; want %q", note, c.next)
			}
			if name == "data" {
				return // only a verification reads all data of the previous backup
			}
			if !bytes.Equal(read(t, path(4)), disk) {
				t.Error("the next one is not what the disk was")
			}
		})
	}
}

// Wherever a byte changes, a check finds it, or each backup is still what the disk was.
func TestAnyByte(t *testing.T) {
	dir := t.TempDir()
	random := rand.New(rand.NewPCG(3, 4))
	disk := make([]byte, 12*ClusterBytes)
	var want [][]byte
	for range 3 {
		for range 2 * ClusterBytes {
			disk[random.IntN(4*ClusterBytes)] = byte(random.Uint32())
		}
		disk[random.IntN(len(disk))]++
		backup(t, dir, []string{"d"}, [][]byte{disk})
		want = append(want, bytes.Clone(disk))
	}
	found := 0
	for n := range 300 {
		name := filepath.Join(dir, fmt.Sprintf("d.%d.qcow2", n%3+1))
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		at := random.Int64N(info.Size())
		if n%2 == 0 {
			at = random.Int64N(300) // most bytes are data
		}
		flip(t, name, at)
		all, err := Check(t.Context(), dir, nil, encryption.Keys{})
		if err != nil || len(all) != 3 {
			t.Fatal(all, err)
		}
		for k, i := range all {
			if i.Error != "" {
				found++
			} else if !bytes.Equal(read(t, filepath.Join(dir, i.File)), want[k]) {
				t.Errorf("byte %d of %s has changed, and no error is reported for %s", at, name, i.File)
			}
		}
		flip(t, name, at)
	}
	if found < 100 {
		t.Errorf("only %d times something was found", found)
	}
}

func flip(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 4
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}
