package member

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// A guest's disks are copied on the host where it does not run, into files that are gone again if that fails. A guest that is stopped gets other
// hardware, and starts with it.
func TestBackupAndHardware(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	s := spec()
	s.Disks = append(s.Disks, s.Disks[0])
	a.make("g", s, protectedBy("a", "b"))
	ctx := t.Context()
	b.sees("it knows of its replica", protectedBy("a", "b"))
	_, _, err := b.client.Export(ctx, "g", console.ExportRequest{RoomBytes: 1 << 20})
	requireError(t, "an export of a process that knows none", err, console.CodeRefused, "runs an earlier version")
	dirs, err := os.MkdirTemp("/var/tmp", "pollux-backup") // no host lets people write into a file system of its own, as the test's is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dirs) })
	empty := func(name string) string {
		dir := filepath.Join(dirs, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	series := false
	backup := func(dir, host string) (*ipc.Backup, string, error) {
		begun, err := a.client.Backup(ctx, "g", console.BackupRequest{Directory: dir, Host: host, Series: series, Operator: "ada"})
		if err != nil {
			return nil, "", err
		}
		var is *ipc.Backup
		a.sees("the backup is done", func(g *console.Guest) bool {
			is = process(g, begun.Host).Status.Backup
			return is != nil && is.Path == dir && is.Done
		})
		return is, begun.Host, nil
	}
	for host, want := range map[string]string{"": "b", "a": "a"} {
		dir := empty("on" + host)
		is, on, err := backup(dir, host)
		if err != nil || is.Error != "" || on != want {
			t.Fatalf("%+v on %s, %v", is, on, err)
		}
		for i := range s.Disks {
			b, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("g-disk%d.raw", i)))
			if want := fmt.Sprintf("disk %d of %s", i, on); err != nil || strings.TrimRight(string(b), "\x00") != want {
				t.Errorf("%q, %v; want %q", b, err, want)
			}
		}
		if _, _, err := backup(dir, host); err == nil || !strings.Contains(err.Error(), "exists") {
			t.Errorf("a second backup into the same files: %v", err)
		}
	}
	full := empty("full")
	if is, _, err := backup(full, ""); err != nil || !strings.Contains(is.Error, "no space") {
		t.Errorf("%+v, %v", is, err)
	}
	a.eventually("nothing is left of a backup that failed", func() bool {
		left, err := os.ReadDir(full)
		return err == nil && len(left) == 0
	})
	// Of a series each image has what has changed since the last one, also where another host's copy is copied.
	series = true
	dir := empty("series")
	for i, host := range []string{"", "", "a"} {
		is, on, err := backup(dir, host)
		if err != nil || is.Error != "" || len(strings.Split(is.Note, "\n")) != len(s.Disks) || strings.Contains(is.Note, "full backup") != (i == 0) {
			t.Fatalf("%+v, %v", is, err)
		}
		for n := range s.Disks {
			c, err := backupstore.Open(filepath.Join(dir, fmt.Sprintf("g-disk%d.%d.index", n, i+1)), encryption.Keys{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			want := fmt.Sprintf("disk %d of %s", n, on)
			got := make([]byte, len(want))
			if _, err := c.ReadAt(got, 0); err != nil || string(got) != want {
				t.Errorf("%q, %v; want %q", got, err, want)
			}
		}
	}
	if _, _, err := backup(filepath.Join(dirs, "nowhere"), ""); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("a directory that is not there: %v", err)
	}
	series = false
	if _, _, err := backup("relative", ""); !isCode(err, console.CodeRefused) {
		t.Errorf("a relative directory: %v", err)
	}

	more := console.SetHardwareRequest{Hardware: raftstate.Hardware{MemoryBytes: 2 * s.MemoryBytes, CPUs: 2, DiskBytes: []uint64{0, 4 * s.Disks[1].SizeBytes}}, Operator: "ada"}
	waits := console.SetHardwareRequest{Hardware: raftstate.Hardware{CPUs: 3}}
	if g, err := a.client.SetHardware(ctx, "g", waits); err != nil || g.Spec.CPUs != s.CPUs || !strings.Contains(strings.Join(g.Warnings, "\n"), "stopped and started: vCPUs 3") {
		t.Errorf("while it runs: %+v, %v", g, err)
	}
	if _, err := a.client.Stop(ctx, "g", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("stopped with what has waited", func(g *console.Guest) bool { return g.State == "stopped" && g.Spec.CPUs == 3 })
	if begun, err := a.client.Backup(ctx, "g", console.BackupRequest{Directory: dirs}); err != nil || a.ends(begun.Job) != "" {
		t.Errorf("a backup of a guest that is stopped: %+v, %v", begun, err)
	}
	if info, err := os.Stat(filepath.Join(dirs, "g-disk1.raw")); err != nil || uint64(info.Size()) != s.Disks[1].SizeBytes {
		t.Errorf("its raw file: %v, %v", info, err)
	}
	g, err := a.client.SetHardware(ctx, "g", more)
	if err != nil || g.Spec.MemoryBytes != more.MemoryBytes || g.Spec.CPUs != 2 || g.Spec.Disks[1].SizeBytes != more.DiskBytes[1] || g.Spec.Disks[0].SizeBytes != s.Disks[0].SizeBytes {
		t.Fatalf("%+v, %v", g, err)
	}
	if _, err := a.client.Start(ctx, "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected again", func(g *console.Guest) bool { return g.State == "protected" })
}
