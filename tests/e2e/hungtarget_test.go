package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
)

// fileServer is like a hard NFS mount whose server stops answering at the first write.
type fileServer struct {
	fuse.RawFileSystem
	hung atomic.Bool
	back chan struct{}
	// untilCopy lets writes pass until the copying of a disk begins.
	untilCopy atomic.Bool
}

// mount serves dir/storage at dir/target.
func (s *fileServer) mount(t *testing.T) (dir string, comeBack func()) {
	dir, err := os.MkdirTemp("/var/tmp", "pollux-hung")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	storage, target := dir+"/storage", dir+"/target"
	if err := errors.Join(os.Mkdir(storage, 0o700), os.Mkdir(target, 0o700)); err != nil {
		t.Fatal(err)
	}
	root, err := fs.NewLoopbackRoot(storage)
	if err != nil {
		t.Fatal(err)
	}
	s.RawFileSystem, s.back = fs.NewNodeFS(root, &fs.Options{}), make(chan struct{})
	mount, err := fuse.NewServer(s, target, &fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH})
	if err != nil {
		t.Skipf("needs fuse: %v", err)
	}
	go mount.Serve()
	t.Cleanup(func() { unix.Unmount(target, unix.MNT_DETACH) })
	if err := mount.WaitMount(); err != nil {
		t.Fatal(err)
	}
	return dir, sync.OnceFunc(func() { close(s.back) })
}

func (s *fileServer) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	if strings.HasSuffix(name, "-disk0.partial") {
		s.untilCopy.Store(false)
	}
	return s.RawFileSystem.Create(cancel, in, name, out)
}

func (s *fileServer) wait() {
	if s.hung.Load() {
		<-s.back
	}
}

func (s *fileServer) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	if !s.untilCopy.Load() {
		s.hung.Store(true)
	}
	s.wait()
	return s.RawFileSystem.Writev(cancel, in, data)
}

func (s *fileServer) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	s.wait()
	return s.RawFileSystem.Flush(cancel, in)
}

func (s *fileServer) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	s.wait()
	return s.RawFileSystem.GetAttr(cancel, in, out)
}

func TestHungBackupTarget(t *testing.T) {
	if !session(t) {
		return
	}
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	server := &fileServer{}
	dir, comeBack := server.mount(t)
	defer comeBack()
	storage, target, other := dir+"/storage", dir+"/target", dir+"/other"
	must(os.Mkdir(other, 0o700))

	s := &sleeper{t: t, stage: newStage(t)}
	g := s.protected()
	s.name, s.conn = g.Name, connect(t, s.stage)
	host, await := s.stage.Node(g.Replica), (&drilling{t: t}).await
	s.learn("patient")
	_, err := host.Client().Backup(t.Context(), s.name, console.BackupRequest{Directory: target, Series: true})
	must(err)
	await("the server to hang", server.hung.Load)
	s.snapshot(true, "", "create", "on-the-primary")

	_, err = host.Command(t.Context(), "", "guest", "create", "second", "--kernel", "builtin:ledger", "--memory", "32M", "--hosts", host.Name, "--start")
	must(err)
	await("another guest to start", func() bool {
		second, err := host.Client().Guest(t.Context(), "second")
		return err == nil && second.State == "solo"
	})
	await("the backup to stop", func() bool {
		_, err := host.Command(t.Context(), "", "backup", "stop", s.name)
		return err == nil
	})
	s.await("the backup has ended", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.Processes, func(p console.Process) bool {
			return p.Status != nil && p.Status.Backup != nil && p.Status.Backup.Done
		})
	})
	s.snapshot(true, "", "create", "meanwhile")
	s.must("full backup", "backup", "--to", other)

	must(host.SignalDaemon(unix.SIGTERM))
	select {
	case <-host.DaemonDone():
	case <-time.After(waitTimeout):
		t.Fatal("timed out: the daemon does not exit")
	}
	must(host.Start())
	backsUp := func(to string) func() bool {
		return func() bool { _, err := s.runOnWitness("backup", "--to", to, "--host", host.Name); return err == nil }
	}
	await("a backup by the next daemon", backsUp(other))

	comeBack()
	await("a backup to the server", backsUp(target))
	files, _ := filepath.Glob(storage + "/" + s.name + "*")
	if packs, _ := filepath.Glob(storage + "/*.packs/*"); len(files) != 2 || len(packs) != 1 {
		t.Errorf("the server has %v and %v, want one index and its pack", files, packs)
	}
	_, err = host.Command(t.Context(), "", "disk", "check", target)
	must(err)
	s.knows("patient")
}

// The other host takes a scheduled snapshot while a planned backup hangs. A guest without one loses that backup instead.
func TestScheduledSnapshotBesideAHungBackup(t *testing.T) {
	if !session(t) {
		return
	}
	var servers [2]fileServer
	var targets [2]string
	for i := range servers { // first, because the machines see no later mounts
		servers[i].untilCopy.Store(true)
		dir, comeBack := servers[i].mount(t)
		defer comeBack()
		targets[i] = dir + "/target"
	}
	stage, await := newStage(t), (&drilling{t: t}).await
	g := (&sleeper{t: t, stage: stage}).protected()
	host := stage.Node(g.Replica)
	pollux := func(args ...string) string {
		t.Helper()
		out, err := host.Command(t.Context(), "", args...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return out
	}
	pollux("guest", "create", "alone", "--kernel", "builtin:ledger", "--memory", "32M", "--disk", "size=16M", "--hosts", host.Name, "--start")
	await("the other guest to start", func() bool {
		alone, err := host.Client().Guest(t.Context(), "alone")
		return err == nil && alone.State == "solo"
	})
	for i, guest := range []string{g.Name, "alone"} {
		pollux("backup", "plan", "set", guest, "--to", targets[i], "--when", "every 366d")
		_, _ = host.Command(t.Context(), "", "backup", "plan", "run", guest, "--wait", "1s") // it times out
		await("the server to hang", servers[i].hung.Load)
		pollux("guest", "snapshot", "schedule", guest, "--when", "every 6h", "--keep", "1d")
		await("a snapshot of "+guest, func() bool { return strings.Contains(pollux("guest", "snapshot", "list", guest), "planned-") })
	}
	await("the reason for the lost backup", func() bool {
		return strings.Contains(pollux("tasks"), "back up alone: its target has not responded")
	})
	if tasks := pollux("tasks"); strings.Contains(tasks, "back up "+g.Name+": ") {
		t.Errorf("the protected guest has lost its backup:\n%s", tasks)
	}
}
