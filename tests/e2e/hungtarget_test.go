package e2e

import (
	"os"
	"path/filepath"
	"slices"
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
}

func (s *fileServer) wait() {
	if s.hung.Load() {
		<-s.back
	}
}

func (s *fileServer) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	s.hung.Store(true)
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
	dir, err := os.MkdirTemp("/var/tmp", "pollux-hung")
	must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	storage, target, other := dir+"/storage", dir+"/target", dir+"/other"
	for _, path := range []string{storage, target, other} {
		must(os.Mkdir(path, 0o700))
	}
	root, err := fs.NewLoopbackRoot(storage)
	must(err)
	server := &fileServer{RawFileSystem: fs.NewNodeFS(root, &fs.Options{}), back: make(chan struct{})}
	mount, err := fuse.NewServer(server, target, &fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH})
	if err != nil {
		t.Skipf("needs fuse: %v", err)
	}
	go mount.Serve()
	t.Cleanup(func() { unix.Unmount(target, unix.MNT_DETACH) })
	must(mount.WaitMount())
	comeBack := sync.OnceFunc(func() { close(server.back) })
	defer comeBack()

	s := &sleeper{t: t, stage: newStage(t)}
	g := s.protected()
	s.name, s.conn = g.Name, connect(t, s.stage)
	host, await := s.stage.Node(g.Replica), (&drilling{t: t}).await
	s.learn("patient")
	_, err = host.Client().Backup(t.Context(), s.name, console.BackupRequest{Directory: target, Series: true})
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
