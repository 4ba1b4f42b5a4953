package member

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// job waits until the job of an ID is as wanted.
func (m *machine) job(id string, ok func(console.DiskJob) bool) (j console.DiskJob) {
	m.t.Helper()
	m.eventually("the job is as wanted", func() bool {
		all, _ := m.client.DiskJobs(m.t.Context())
		i := slices.IndexFunc(all, func(j console.DiskJob) bool { return j.ID == id })
		if i >= 0 {
			j = all[i]
		}
		return i >= 0 && (ok(j) || j.Done)
	})
	return j
}

// ends waits for the end of a job, and returns its error.
func (m *machine) ends(id string) string {
	m.t.Helper()
	return m.job(id, func(console.DiskJob) bool { return false }).Error
}

// does wants a job begun and done.
func (m *machine) does(b *console.DiskJobBegun, err error) *console.DiskJobBegun {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
	if why := m.ends(b.ID); why != "" {
		m.t.Fatal(why)
	}
	return b
}

// diskHolds wants a guest's first disk on this host to have a text, and zeros behind it.
func (m *machine) diskHolds(guest, want string) {
	m.t.Helper()
	b, err := os.ReadFile(filepath.Join(m.cfg.GuestDir(guest), "disk0.raw"))
	if got := string(bytes.TrimRight(b, "\x00")); err != nil || got != want {
		m.t.Fatalf("%s on %s holds %q, %v; want %q", guest, m.cfg.Name, got, err, want)
	}
}

func (m *machine) halts(guest string) *console.Guest {
	m.t.Helper()
	if _, err := m.client.Stop(m.t.Context(), guest, console.StopRequest{}); err != nil {
		m.t.Fatal(err)
	}
	return m.finds(guest, "stopped", func(g *console.Guest) bool { return g.State == "stopped" })
}

// Restores, clones and snapshots, requested on the witness. A stand-in's backup records on which host it was made.
func TestRestoresClonesAndSnapshots(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx, c := t.Context(), w.client
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := spec()
	s.Disks[0].SizeBytes, s.Cmdline = 1<<20, "agent"
	w.make("g", s, protectedBy("a", "b"))
	dir, err := os.MkdirTemp("/var/tmp", "pollux-backup") // where hosts let people write
	check(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	for _, host := range []string{"b", "a"} {
		check(second(c.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true, Host: host})))
		w.sees("the backup is done", func(g *console.Guest) bool {
			return slices.ContainsFunc(g.Processes, func(p console.Process) bool { // a busy host may not have reported its process yet
				return p.Host == host && p.Status != nil && p.Status.Backup != nil && p.Status.Backup.Done
			})
		})
	}

	// Of a guest that runs.
	check(os.WriteFile(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"+guestIsUp), nil, 0o600))
	agent := func(command string) (string, error) {
		agentReply, err := c.Agent(ctx, "g", console.AgentRequest{Command: command})
		if err != nil {
			return "", err
		}
		return string(agentReply.Answer), nil
	}
	w.eventually("the agent answers", func() bool { return second(agent("ping")) == nil })
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "frozen", Note: "a note"}))
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "plain", Host: "a", NoFreeze: true}))
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "short", KeepSeconds: 0.001}))
	if state, err := agent("freeze-status"); err != nil || state != `"thawed"` {
		t.Errorf("afterwards the file systems are %s, %v", state, err)
	}
	all := w.sees("one has expired", func(g *console.Guest) bool { return len(g.Snapshots) == 2 }).Snapshots
	if n, o := all[0], all[1]; n.Name != "frozen" || n.Host != "b" || n.State != hostinfo.WasFrozen || n.Note != "a note" || n.Bytes == 0 || o.Host != "a" || o.State != hostinfo.WasRunning {
		t.Errorf("%+v", all)
	}
	requireError(t, "a name twice", second(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "plain"})), console.CodeRefused, "already, on a")
	requireError(t, "while it runs", second(c.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Confirm: "g"})), console.CodeRefused, "stop it first")
	requireError(t, "onto another guest", second(c.Clone(ctx, "x", console.RestoreRequest{As: "g"})), console.CodeExists)
	w.does(c.Clone(ctx, "g", console.RestoreRequest{As: "live"}))
	b.diskHolds("live", "disk 0 of b")

	// Of one that is stopped, like a template.
	w.halts("g")
	check(os.WriteFile(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"), append([]byte("stopped"), make([]byte, 1<<20-7)...), 0o600))
	requireError(t, "from an old copy", second(c.Clone(ctx, "g", console.RestoreRequest{As: "x", Host: "b"})), console.CodeRefused, "not known to be its newest")
	one, err := c.Clone(ctx, "g", console.RestoreRequest{As: "one"})
	w.does(c.Clone(ctx, "g", console.RestoreRequest{As: "two", Start: true}))
	w.does(one, err)
	a.diskHolds("one", "stopped")
	w.finds("two", "it runs", protectedBy("a", "b"))
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "cold"}))

	// The firmware's variables go with the disks, and a disk that came later is emptied. This guest was imported, and has never run.
	uefi := spec()
	uefi.Kernel, uefi.Firmware = "", raftstate.FirmwareUEFI
	check(second(c.Create(ctx, console.CreateRequest{Name: "uefi", Spec: uefi})))
	vars, later := filepath.Join(a.cfg.GuestDir("uefi"), "vars.raw"), filepath.Join(a.cfg.GuestDir("uefi"), "disk1.raw")
	check(errors.Join(os.MkdirAll(filepath.Dir(vars), 0o700), os.WriteFile(vars, []byte("boot entries"), 0o600)))
	w.does(c.Snapshot(ctx, "uefi", console.SnapshotRequest{Snapshot: "s"}))
	check(second(c.SetHardware(ctx, "uefi", console.SetHardwareRequest{Hardware: raftstate.Hardware{AddDisks: uefi.Disks}})))
	check(errors.Join(os.WriteFile(vars, []byte("others"), 0o600), os.WriteFile(later, []byte("later"), 0o600)))
	w.does(c.Revert(ctx, "uefi", console.RestoreRequest{Snapshot: "s", Confirm: "uefi"}))
	for path, want := range map[string]string{vars: "boot entries", later: ""} {
		if got, err := os.ReadFile(path); err != nil || string(bytes.TrimRight(got, "\x00")) != want {
			t.Errorf("%s holds %.20q, %v", path, got, err)
		}
	}

	// Back, onto a disk that has grown.
	check(second(c.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{DiskBytes: []uint64{2 << 20}}})))
	requireError(t, "without a confirmation", second(c.Restore(ctx, "g", console.RestoreRequest{Directory: dir})), console.CodeNeedsConfirmation, "is lost")
	requireError(t, "from a directory of the system", second(c.Restore(ctx, "g", console.RestoreRequest{Directory: "/etc"})), console.CodeRefused, "does not allow")
	if is := w.does(c.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Confirm: "g"})); is.Backup != 2 || is.Host != "a" || len(is.GivenUp) != 2 {
		t.Errorf("%+v", is)
	}
	a.diskHolds("g", "disk 0 of a")
	check(second(c.DeleteSnapshot(ctx, "g", console.DeleteSnapshotRequest{Snapshot: "plain"})))
	w.does(c.Revert(ctx, "g", console.RestoreRequest{Snapshot: "cold", Confirm: "g"}))
	a.diskHolds("g", "stopped")

	// Damage is found before anything is given up.
	backupstoretest.Damage(t, dir, "g-disk0", 2)
	begun, err := c.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Backup: 2, Confirm: "g"})
	check(err)
	if why := w.ends(begun.ID); !strings.Contains(why, "damaged") || !strings.Contains(why, "nothing was changed") {
		t.Error(why)
	}
	a.diskHolds("g", "stopped")

	// A daemon that ends after the decision, here because the disks can't take their place. The guest starts nowhere until the next one is through.
	blocks := filepath.Join(disks.Journal(b.cfg.GuestDir("g")), "in the way")
	check(os.MkdirAll(blocks, 0o700))
	begun, err = c.Revert(ctx, "g", console.RestoreRequest{Snapshot: "frozen", Confirm: "g", Start: true})
	check(err)
	stuck := func(j console.DiskJob) bool { return strings.Contains(j.Step, "retrying to move") }
	w.job(begun.ID, stuck)
	requireError(t, "too late", second(c.Cancel(ctx, "g", console.CancelRequest{})), console.CodeRefused, "can no longer be cancelled")
	requireError(t, "a start in the middle", second(c.Start(ctx, "g", console.StartRequest{})), console.CodeRefused, "a revert of g is in progress on b")
	b.stop()
	if left, err := c.Snapshots(ctx, "g"); err != nil || len(left.Snapshots) != 1 || !slices.Equal(left.Silent, []string{"b"}) {
		t.Errorf("without b: %+v, %v", left, err)
	}
	requireError(t, "without its host", second(c.Clone(ctx, "g", console.RestoreRequest{As: "x", Snapshot: "frozen"})), console.CodeRefused, "unless b has it")
	// It has left two more: one whose disks were incomplete, and one that the cluster does not know of.
	check(second(disks.Stage(b.cfg, raftstate.Command{Guest: "half", ID: "half"})))
	for _, name := range []string{"late", "one"} {
		left, err := disks.Stage(b.cfg, raftstate.Command{Kind: raftstate.Create, Guest: name, ID: name, Spec: &s, Restoration: &raftstate.Restoration{Host: "b", DiskBytes: s.DiskBytes()}})
		check(err)
		check(errors.Join(left.Write(ctx, s, 0, backupstore.Raw{}, func(int64) {}), left.Seal()))
	}
	b.start()
	w.job(begun.ID, stuck)
	busy := func(p console.Process) bool { // a may keep the process of its interrupted background copy
		return p.Host == "b" || p.Status != nil && p.Status.Role != ipc.RoleWaiting
	}
	if g := w.sees("it waits", func(g *console.Guest) bool { return g.Desired == raftstate.DesiredRunning }); g.Mode != raftstate.Stopped || slices.ContainsFunc(g.Processes, busy) || g.CurrentDisk != "b" {
		t.Errorf("in the middle: %+v", g)
	}
	if half, late, one := w.ends("half"), w.ends("late"), w.ends("one"); !strings.Contains(half, "stopped before") || late != "" || !strings.Contains(one, "already") {
		t.Errorf("%q, %q, %q", half, late, one)
	}
	b.diskHolds("late", "")
	check(os.Remove(blocks))
	w.does(begun, nil)
	w.sees("it runs where it was restored", protectedBy("b", "a"))
	if left, err := os.ReadDir(disks.StagingDir(b.cfg)); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}

	// A cluster that has no such guest makes the same machine. Snapshots don't pass to it.
	w.halts("g")
	check(second(c.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"})))
	w.does(c.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Backup: 1, Host: "b"}))
	b.diskHolds("g", "disk 0 of b")
	status, err := c.Status(ctx)
	check(err)
	g := w.sees("it is there", func(g *console.Guest) bool { return g.State == "stopped" })
	if g.Spec.Identity.UUID != ipc.MachineUUID(status.Cluster, "g") || g.Spec.Cmdline != s.Cmdline || !slices.Equal(g.Spec.Hosts, []string{"b", "a"}) || len(g.Snapshots) > 0 {
		t.Errorf("%+v", g)
	}
	b.eventually("the deleted guest's snapshot is put aside", func() bool {
		aside, _ := filepath.Glob(filepath.Join(b.cfg.StateDir, "deleted", "g-*.snapshots", "frozen"))
		return len(aside) == 1
	})

	// Nothing stays of a job that is cancelled, here while the guest's process hangs.
	pid := process(w.finds("two", "it runs", protectedBy("a", "b")), "b").PID
	check(syscall.Kill(pid, syscall.SIGSTOP))
	b.hangs(pid, true)
	begun, err = c.Snapshot(ctx, "two", console.SnapshotRequest{Snapshot: "s", NoFreeze: true})
	check(err)
	w.job(begun.ID, func(j console.DiskJob) bool { return j.Step != "" })
	requireError(t, "two at once", second(c.Snapshot(ctx, "two", console.SnapshotRequest{Snapshot: "t"})), console.CodeRefused, "in progress on b")
	check(second(c.Cancel(ctx, "two", console.CancelRequest{})))
	check(syscall.Kill(pid, syscall.SIGCONT))
	why := w.ends(begun.ID)
	if left, _ := filepath.Glob(filepath.Join(b.cfg.StateDir, "snapshots", ".partial*")); !strings.Contains(why, "cancelled") || len(left) > 0 {
		t.Errorf("%s; left: %v", why, left)
	}
	w.does(c.Snapshot(ctx, "two", console.SnapshotRequest{Snapshot: "s", NoFreeze: true}))
}
