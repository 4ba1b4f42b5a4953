package shim

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A volume's files survive its process, and what was made durable survives a loss of power. Files that were open become
// unusable.
func TestVolume(t *testing.T) {
	fs, dir := Mount(t)
	v := fs.NewVolume(dir)
	write := func(f *os.File, s string, off int64) {
		t.Helper()
		if _, err := f.WriteAt([]byte(s), off); err != nil {
			t.Fatal(err)
		}
	}
	open := func(v *Volume) *os.File {
		t.Helper()
		f, err := os.OpenFile(filepath.Join(v.Path(), "d", "f"), os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
			t.Fatal(err)
		}
		return f
	}
	inode := func(f *os.File) uint64 {
		var st unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &st); err != nil {
			t.Fatal(err)
		}
		return st.Ino
	}
	if err := os.Mkdir(filepath.Join(v.Path(), "d"), 0o700); err != nil {
		t.Fatal(err)
	}
	f := open(v)
	write(f, "durable", 0)
	for _, path := range []string{f.Name(), filepath.Join(v.Path(), "d"), v.Path()} {
		d, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Sync(); err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
	write(f, "written", 8192)
	if at, err := unix.Seek(int(f.Fd()), 4096, unix.SEEK_DATA); err != unix.ENXIO {
		t.Errorf("data that was not synced is found at %d: %v", at, err)
	}

	was := inode(f)
	killed := v.Leave()
	if _, err := f.WriteAt([]byte("x"), 0); err == nil {
		t.Error("a process that was killed goes on writing")
	}
	g := open(killed)
	if inode(g) != was {
		t.Error("it is another file now")
	}
	want := "durable" + string(make([]byte, 8185)) + "written"
	if b, err := os.ReadFile(g.Name()); err != nil || string(b) != want {
		t.Errorf("after a kill the file holds %q, %v", b, err)
	}

	killed.CutAfter(2)
	write(g, "1", 0)
	write(g, "2", 1)
	if _, err := g.WriteAt([]byte("3"), 2); err == nil || !killed.Off() {
		t.Error("the power has not gone")
	}
	lost := killed.Lose(Nothing)
	if b, err := os.ReadFile(open(lost).Name()); err != nil || string(b) != "durable" {
		t.Errorf("after a loss of power the file holds %q, %v", b, err)
	}
	again := lost.Lose(Nothing)
	if b, err := os.ReadFile(open(again).Name()); err != nil || string(b) != "durable" {
		t.Errorf("after another one the file holds %q, %v", b, err)
	}
	again.Remove()
	if all, err := os.ReadDir(again.Path()); err == nil {
		t.Errorf("after all there is %v", all)
	}
}
