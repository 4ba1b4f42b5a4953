package nbdexport

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/store"
)

// forkOf returns a snapshot of the current state of a store's only disk.
func (b bench) forkOf(s *store.Store) Snapshot {
	here, there := net.Pipe()
	o := fork.NewOrigin(b.Context(), there, io.NewSectionReader(nil, 0, 0), s, 1<<20)
	o.Track()
	o.View.BeginNow()
	o.Begin(fork.Snapshot{}, func() error { return nil })
	over := make(chan error)
	go func() { over <- o.Serve() }()
	b.Cleanup(func() { here.Close(); <-over })
	m, err := Open(here, []string{"disk0"})
	if err != nil {
		b.Fatal(err)
	}
	return m
}

// Reading the holes of this disk would take many minutes. Holes and changes are those of the snapshot, whatever happens
// after it.
func TestExportOfALargeSparseDisk(t *testing.T) {
	t.Parallel()
	const size, far = 512<<30 + 512, 300 << 30
	b := newBench(t)
	s, err := store.Open(t.Context(), store.Config{Journal: b.path("journal"), Disks: []store.DiskConfig{{Path: b.path("disk"), Size: size}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	write := func(text string, at int64) error { _, err := s.Disks()[0].WriteAt([]byte(text), at); return err }
	if err := errors.Join(write("one", 0), write("two", far), write("end", size-3)); err != nil {
		t.Fatal(err)
	}
	m, o := b.forkOf(s), Options{Sums: b.path("sums")}
	if err := errors.Join(write("new", 1<<30), s.Disks()[0].Zero(far, unit, true), b.run(m, o, `nbdcopy "$(uri disk0)" copy`)); err != nil {
		t.Fatal(err)
	}
	copied, err := os.Open(b.path("copy"))
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	for at, want := range map[int64]string{0: "one", 1 << 30: "\x00\x00\x00", far: "two", size - 3: "end"} {
		got := make([]byte, 3)
		if _, err := copied.ReadAt(got, at); err != nil || string(got) != want {
			t.Errorf("at %d: %q, %v", at, got, err)
		}
	}
	m, o.Since = b.forkOf(s), o.Sums
	m.Disks[0].ReaderAt = lost{0, func(error) { t.Error("the list of changes has read the disk") }}
	if err := errors.Join(write("late", 0), b.run(m, o, `cp "$POLLUX_EXPORT/disk0.changed" .`)); err != nil {
		t.Fatal(err)
	}
	if got, want := string(b.file("disk0.changed")), fmt.Sprint(1<<30, unit, "\n", far, unit, "\n"); got != want {
		t.Errorf("changed: %q, want %q", got, want)
	}
}

func TestChecksumFileOfFormat1(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	disk := append(bytes.Repeat([]byte{7}, 2*unit), make([]byte, unit)...)
	var file bytes.Buffer
	z, sum := zip.NewWriter(&file), sha256.Sum256(disk[:unit])
	member, err := z.Create("disk0")
	if err == nil {
		_, err = member.Write(append(bytes.Repeat(sum[:16], 2), make([]byte, 16)...))
	}
	if err := errors.Join(err, z.SetComment("pollux sums 1"), z.Close(), os.WriteFile(b.path("sums"), file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	disk[unit]++
	b.changes(Options{Since: b.path("sums"), Sums: b.path("sums")}, [][]byte{disk}, fmt.Sprintln(unit, unit))
}
