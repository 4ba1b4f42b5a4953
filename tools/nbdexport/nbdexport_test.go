package nbdexport

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const unit = backupstore.ClusterBytes

// bench is a directory in which commands are run on exports.
type bench struct {
	*testing.T
	dir string
}

func newBench(t *testing.T) bench {
	if _, err := exec.LookPath("nbdcopy"); err != nil || findTools() != nil {
		t.Skip("needs nbdcopy and qemu-nbd: apt-get install qemu-utils libnbd-bin")
	}
	root, _, err := mount(nil, nil)
	if err != nil {
		t.Skipf("needs fuse: %v", err)
	}
	root.Close()
	dir, err := os.MkdirTemp("", "export") // the path of a socket has to be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return bench{t, dir}
}

func (b bench) path(name string) string { return filepath.Join(b.dir, name) }

func (b bench) file(name string) []byte {
	data, _ := os.ReadFile(b.path(name))
	return data
}

// run has a script read a snapshot. `uri DISK` in it is the address of a disk.
func (b bench) run(m Snapshot, o Options, script string) error {
	o.Guest, o.Dir, o.Stderr = "g", b.path("sockets"), b.Output()
	o.Program = []string{"sh", "-ec", `cd "$0"; uri() { echo "nbd+unix:///?socket=$POLLUX_EXPORT/$1.nbd"; }; ` + script, b.dir}
	e, err := Prepare(o)
	if err == nil {
		err = e.Serve(b.Context(), m, func([]Served) {})
		e.Close()
	}
	if left, _ := filepath.Glob(b.path("sockets/*")); len(left) > 0 {
		b.Errorf("%v are left", left)
	}
	return err
}

func snapshotOf(disks ...[]byte) (m Snapshot) {
	for i, data := range disks {
		m.Disks = append(m.Disks, Disk{fmt.Sprint("disk", i), bytes.NewReader(data), int64(len(data)), nil})
	}
	return m
}

// changes wants a client to read the disks, and to find the same ranges in each one's list and in its bitmap.
func (b bench) changes(o Options, disks [][]byte, want ...string) {
	b.Helper()
	err := b.run(snapshotOf(disks...), o, `for d in $POLLUX_DISKS; do
		nbdinfo --is read-only "$(uri $d)"; nbdcopy "$(uri $d)" $d.raw
		nbdinfo --json --map=qemu:dirty-bitmap:changed "$(uri $d)" > $d.json; cp "$POLLUX_EXPORT/$d.changed" .
	done`)
	if err != nil {
		b.Fatal(err)
	}
	for i, data := range disks {
		name := fmt.Sprint("disk", i)
		var status []struct{ Offset, Length, Type int64 }
		if err := json.Unmarshal(b.file(name+".json"), &status); err != nil {
			b.Fatal(err)
		}
		var dirty strings.Builder
		for _, r := range status {
			if r.Type == 1 {
				fmt.Fprintln(&dirty, r.Offset, r.Length)
			}
		}
		if list, same := string(b.file(name+".changed")), bytes.Equal(b.file(name+".raw"), data); !same || list != want[i] || dirty.String() != want[i] {
			b.Errorf("%s is read as it is: %v; the list has %q, the bitmap %q, want %q", name, same, list, dirty.String(), want[i])
		}
	}
}

func TestClientsReadTheDisksAndWhatHasChanged(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	disk, o := make([]byte, 40*unit+512), Options{Sums: b.path("sums")}
	rand.Read(disk[:36*unit])
	b.changes(o, [][]byte{disk}, fmt.Sprintln(0, len(disk)))
	dir, err := fsproxy.OpenLocal(b.dir)
	if err != nil {
		t.Fatal(err)
	}
	set, err := backupstore.Begin(dir, []string{"g-disk0"})
	if err == nil {
		err = errors.Join(set.Resize(0, int64(len(disk))), set.WriteAt(0, disk, 0))
		_, unfinished := set.Finish(0)
		err = errors.Join(err, unfinished, set.Close())
	}
	if err != nil {
		t.Fatal(err)
	}

	// The disk changes and grows, and there is a new one. A backup that fails does not move the point that the next one builds on.
	disk[unit+7]++
	disk[2*unit]++
	clear(disk[33*unit:][:unit])
	disk = append(disk, make([]byte, 2*unit)...)
	disks, want := [][]byte{disk, make([]byte, 4096)}, []string{fmt.Sprint(unit, 2*unit, "\n", 33*unit, unit, "\n", 41*unit, unit+512, "\n"), "0 4096\n"}
	o.Since = o.Sums
	if err := b.run(snapshotOf(disk), o, "exit 3"); err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("a command that fails: %v", err)
	}
	b.changes(o, disks, want...)
	b.changes(o, disks[:1], "")
	b.changes(Options{Since: b.path("g-disk0.1.qcow2")}, disks[:1], want[0])

	sums := b.file("sums")
	rotten := slices.Clone(sums)
	rotten[100]++
	if err := errors.Join(os.WriteFile(b.path("rotten"), rotten, 0o600), os.WriteFile(b.path("short"), sums[:100], 0o600)); err != nil {
		t.Fatal(err)
	}
	for want, o := range map[string]Options{
		"read the previous checksums": {Since: b.path("rotten")}, "neither a complete": {Since: b.path("short")}, "no such file": {Since: b.path("none")},
		"no backup 2": {Since: b.path("g-disk0.2.qcow2")}, "not a backup image of g": {Since: b.path("h-disk0.1.qcow2")},
		"remove the existing file": {Sums: b.path("disk0.raw")}, "reserved for a backup image": {Sums: b.path("g-disk0.1.qcow2")}, "save the checksums in": {Sums: b.path("no/where")},
	} {
		if err := b.run(snapshotOf(disk), o, ": > ran"); err == nil || !strings.Contains(err.Error(), want) || b.file("ran") != nil {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

// lost is a disk whose snapshot has ended by the time its second half is read.
type lost struct {
	size int64
	end  context.CancelCauseFunc
}

func (l lost) ReadAt(p []byte, off int64) (int, error) {
	if off < l.size/2 {
		return len(p), nil
	}
	l.end(errors.New("the guest was taken over"))
	return 0, io.ErrUnexpectedEOF
}

// A command that reads from a pipe would mistake an upstream failure for the end of the disk, and keep half of it as a
// backup.
func TestACommandIsEndedBeforeItsReadFails(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	over, end := context.WithCancelCause(t.Context())
	m := Snapshot{Disks: []Disk{{"disk0", lost{4 << 20, end}, 4 << 20, nil}}, Done: over.Done(), Err: func() error { return context.Cause(over) }}
	err := b.run(m, Options{}, `nbdcopy "$(uri disk0)" - | { cat > /dev/null; : > kept; }`)
	if err == nil || !strings.Contains(err.Error(), "incomplete: the guest was taken over") || b.file("kept") != nil {
		t.Errorf("%v; half of the disk was kept: %v", err, b.file("kept") != nil)
	}
}

func TestOneExportOfAGuestAtATime(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	o := Options{Guest: "g", Dir: b.dir}
	if err := errors.Join(os.Chmod(b.dir, 0o755), os.WriteFile(b.path("disk0.nbd"), []byte("of one that was killed"), 0o600)); err != nil {
		t.Fatal(err)
	}
	first, err := Prepare(o)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	ctx, cancel := context.WithCancel(t.Context())
	err = first.Serve(ctx, snapshotOf(make([]byte, 512)), func(all []Served) {
		defer cancel()
		if _, err := Prepare(o); err == nil || !strings.Contains(err.Error(), "already being exported") {
			t.Errorf("a second one: %v", err)
		}
		if out, err := exec.Command("nbdinfo", "--size", "nbd+unix:///?socket="+all[0].Socket).CombinedOutput(); err != nil || string(out) != "512\n" {
			t.Errorf("the first one: %s, %v", out, err)
		}
	})
	if info, _ := os.Stat(b.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%v; the sockets are in a directory of mode %v", err, info.Mode())
	}
}

// A child process has a copy of every descriptor between fork and exec.
func TestCloseReleasesAnInheritedLock(t *testing.T) {
	o := Options{Guest: "g", Dir: newBench(t).dir}
	for range 2 {
		e, err := Prepare(o)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(e.lock.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(inherited)
		e.Close()
	}
}
