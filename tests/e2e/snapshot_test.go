package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/replica/memimage"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// These are parts of TestSuspend: a guest that goes back to a snapshot with its memory is resumed.

// snapshot runs a snapshot command.
func (s *sleeper) snapshot(wanted bool, wantText, verb string, more ...string) {
	s.t.Helper()
	out, err := s.stage.Node("w").Command(s.t.Context(), "", append([]string{"guest", "snapshot", verb, s.name}, more...)...)
	if err != nil {
		out += err.Error()
	}
	if (err == nil) != wanted || !strings.Contains(out, wantText) {
		s.t.Fatalf("snapshot %s %v does not print %q:\n%s", verb, more, wantText, out)
	}
}

// keep makes a snapshot while the guest writes to its disk. The returned connection has been idle since, so it
// continues after a revert.
func (s *sleeper) keep(name string) (kept *sleeper, goesOn func(), n console.Snapshot) {
	s.t.Helper()
	kept = &sleeper{t: s.t, stage: s.stage, name: s.name, conn: connect(s.t, s.stage)}
	kept.learn(name)
	goesOn = kept.busy()
	s.snapshot(true, "yes", "create", name, "--memory")
	all := s.await("the snapshot was listed", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.Snapshots, func(n console.Snapshot) bool { return n.Name == name })
	}).Snapshots
	s.learn("wrong")
	return kept, goesOn, all[len(all)-1]
}

func (s *sleeper) keptMemory(n console.Snapshot) string {
	s.t.Helper()
	all, _ := filepath.Glob(filepath.Join(s.stage.Lab.Dir, n.Host, "state", "snapshots", "*", n.Name, "memory.img"))
	if len(all) != 1 {
		s.t.Fatalf("%s has %v", n.Host, all)
	}
	return all[0]
}

// generation is the VM generation ID that the guest has in a snapshot.
func (s *sleeper) generation(n console.Snapshot, spec raftstate.Spec) string {
	s.t.Helper()
	image, err := os.ReadFile(s.keptMemory(n))
	ram, imageIdentity := make([]byte, spec.MemoryBytes), memimage.Identity{Guest: s.name, MemoryBytes: spec.MemoryBytes, Disks: make([]string, len(spec.AllDisks()))}
	if err == nil {
		_, err = memimage.Read(bytes.NewReader(image), imageIdentity, ram, func(uint64) error { return nil })
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return string(ram[platform.GenerationPage:][:16])
}

func (s *sleeper) goesBack(replica string) {
	t, before := s.t, s.protected()
	s.snapshot(false, "taken from its replica", "create", "x", "--memory", "--host", before.Primary)
	kept, goesOn, n := s.keep("protected")
	if now := s.protected(); now.Term != before.Term || n.Host != replica || !n.Memory || n.PauseSeconds != 0 {
		t.Errorf("term %d after %d: %+v", now.Term, before.Term, n)
	}
	if info, err := os.Stat(s.keptMemory(n)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%+v, %v", info, err)
	}
	last := s.ask("LEDGER.TIME").Number
	s.must("", "stop", "--force", "--yes")
	s.snapshot(false, "needs a running guest", "create", "x", "--memory")
	s.must("", "set", "--cpus", "2")
	s.snapshot(false, "has changed since: number of vCPUs", "revert", n.Name, "--yes")
	s.snapshot(true, "the disks of snapshot", "revert", n.Name, "--disks-only", "--dry-run")
	s.must("", "set", "--cpus", "1")

	// The host loses its power when the cluster has decided, and the disks can't take their place yet.
	blocks := filepath.Join(s.file(replica, "changes"), "in the way")
	if err := os.RemoveAll(filepath.Dir(blocks)); err != nil || os.MkdirAll(blocks, 0o700) != nil {
		t.Fatal(err)
	}
	s.snapshot(true, "the disks and memory", "revert", n.Name, "--yes", "--start", "--no-wait")
	s.await("the revert was stuck", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.DiskJobs, func(j console.DiskJob) bool { return strings.Contains(j.Step, "retrying to move") })
	})
	s.power(replica, false)
	if err := os.Remove(blocks); err != nil {
		t.Fatal(err)
	}
	s.power(replica, true)
	if g := s.protected(); g.Primary != replica {
		t.Errorf("it goes on on %s", g.Primary)
	}
	s.conn = kept.conn
	s.knows(n.Name)
	if now := s.ask("LEDGER.TIME").Number; now < last {
		t.Errorf("the guest's clock has gone back by %v", time.Duration(last-now)*time.Microsecond)
	}
	goesOn()
	s.noImages(replica)
	if err := s.stage.AwaitVoters(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// takenOverMeanwhile kills the primary while its replica makes a snapshot. That is whole or gone afterwards.
func (s *sleeper) takenOverMeanwhile() {
	t, before := s.t, s.protected()
	s.learn("meanwhile")
	pid := before.Processes[slices.IndexFunc(before.Processes, func(p console.Process) bool { return p.Host == before.Primary })].PID
	begun, err := s.stage.Node("w").Client().Snapshot(t.Context(), s.name, console.SnapshotRequest{Snapshot: "cut", Memory: true})
	if err == nil {
		err = s.stage.Node(before.Primary).Signal(pid, unix.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.knows("meanwhile")
	var job console.DiskJob
	g := s.await("the snapshot had come to an end", func(g *console.Guest) bool {
		return g.Primary == before.Replica && g.State == "protected" && slices.ContainsFunc(g.DiskJobs, func(j console.DiskJob) bool { job = j; return j.ID == begun.ID && j.Done })
	})
	t.Logf("its error: %q", job.Error)
	left, _ := filepath.Glob(filepath.Join(s.stage.Lab.Dir, before.Replica, "state", "snapshots", ".partial*"))
	kept := slices.ContainsFunc(g.Snapshots, func(n console.Snapshot) bool { return n.Name == "cut" })
	if len(left) > 0 || kept != (job.Error == "") {
		t.Errorf("left: %v, listed: %t", left, kept)
	}
	if kept {
		s.generation(g.Snapshots[len(g.Snapshots)-1], g.Spec) // which reads all of it
		s.snapshot(true, "", "delete", "cut", "--yes")
	}
}

func (s *sleeper) goesBackAlone(host string) {
	t := s.t
	kept, goesOn, n := s.keep("alone")
	t.Logf("the guest has stood still for %.1f ms", n.PauseSeconds*1000)
	if n.Host != host || n.PauseSeconds <= 0 {
		t.Errorf("%+v", n)
	}
	g := s.await("it had both snapshots", func(g *console.Guest) bool { return len(g.Snapshots) == 2 })
	if s.generation(g.Snapshots[0], g.Spec) == s.generation(n, g.Spec) {
		t.Error("the guest has kept its VM generation ID over a revert")
	}
	s.must("suspended, term", "suspend")

	image := s.keptMemory(n)
	whole, err := os.ReadFile(image)
	if err != nil || os.WriteFile(image, whole[:len(whole)-1], 0o600) != nil {
		t.Fatal(err)
	}
	s.snapshot(false, "nothing was changed", "revert", n.Name, "--yes")
	s.must("its memory is saved on "+host, "status")
	if err := os.WriteFile(image, whole, 0o600); err != nil {
		t.Fatal(err)
	}

	s.snapshot(true, "the disks and memory", "revert", n.Name, "--yes")
	s.must("primary "+host, "resume")
	s.conn = kept.conn
	s.knows(n.Name)
	goesOn()
}
