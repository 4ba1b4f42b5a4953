package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// A guest loses its middle disk while its replica's host is off, and gets a new one. All four disks have the same size.
func TestRemovingADisk(t *testing.T) {
	for _, mode := range []raftstate.OutputMode{raftstate.Checkpoints, raftstate.AlwaysLockstep, raftstate.Mirror} {
		t.Run(string(mode), func(t *testing.T) {
			if session(t) {
				removeADisk(&mover{Stage: newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second}), t: t}, mode)
			}
		})
	}
}

func removeADisk(m *mover, mode raftstate.OutputMode) {
	guest := func(verb string, more ...string) string {
		return m.run(append([]string{"guest", verb, demo.GuestName}, more...)...)
	}
	holds := func(file, want string, hosts ...string) {
		m.t.Helper()
		for _, host := range hosts {
			if b, err := os.ReadFile(filepath.Join(m.dir(host), file)); err != nil || string(bytes.Trim(b, "\x00")) != want {
				m.t.Errorf("%s on %s does not hold %q: %v", file, host, want, err)
			}
		}
	}
	start := func() *console.Guest {
		guest("start")
		return m.await("the guest had a replica", func(g *console.Guest) bool {
			return g.State == map[bool]string{false: "protected", true: "mirrored"}[mode == raftstate.Mirror]
		})
	}
	m.must(os.MkdirAll(m.dir("a"), 0o700))
	m.must(os.WriteFile(filepath.Join(m.dir("a"), "disk1.raw"), []byte("scratch"), 0o600))
	m.must(os.WriteFile(filepath.Join(m.dir("a"), "disk2.raw"), []byte("records"), 0o600))
	guest("create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--mode", string(mode), "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--disk", "size=16M", "--disk", "size=16M", "--disk", "size=16M")
	start()
	backups := m.t.TempDir()
	guest("backup", "--to", backups)

	guest("set", "--remove-disk", "1")
	if out := guest("show"); !strings.Contains(out, "disk 1 is removed") {
		m.t.Errorf("the removal is not pending:\n%s", out)
	}
	m.must(m.Node("b").PowerOff())
	m.await("the guest ran solo", func(g *console.Guest) bool { return g.Mode == raftstate.Solo })
	guest("stop", "--force", "--yes")
	guest("set", "--add-disk", "size=16M")
	m.must(m.Node("b").PowerOn())
	m.must(m.Node("b").Start())
	if s := start().Spec; !slices.Equal(s.DiskIDs(), []raftstate.DiskID{0, 2, 3}) || s.DiskSerial(1) != "pollux-2" {
		m.t.Fatalf("%+v", s.Disks)
	}
	holds("disk2.raw", "records", "a", "b")
	holds("disk3.raw", "", "a", "b")
	if out := guest("backup", "--to", backups); !strings.Contains(out, "0 MiB that differ from "+demo.GuestName+"-disk2.1.index") {
		m.t.Errorf("the chain of disk2 does not continue:\n%s", out)
	}

	guest("stop", "--force", "--yes")
	restore := []string{"--from", backups, "--backup", "1", "--host", "a"}
	if out := guest("restore", append(restore, "--dry-run")...); !strings.Contains(out, "disk 2 (serial number pollux-3) is not in the restore point: all of its data is lost") {
		m.t.Errorf("the loss of the new disk is not announced:\n%s", out)
	}
	guest("restore", append(restore, "--yes")...)
	start()
	holds("disk2.raw", "records", "a", "b")
	holds("disk3.raw", "scratch", "a", "b")
}
