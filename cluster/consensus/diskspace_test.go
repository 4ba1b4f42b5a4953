package consensus

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// A voter whose disk is full keeps running, and can start, in the space reserved for its log. Only snapshots have to
// wait.
func TestVoterWithoutSpace(t *testing.T) {
	t.Run("tmpfs", func(t *testing.T) { voterWithFullDisk(t, loopdev.Tmpfs(t, 48<<20)) })
	t.Run("btrfs", func(t *testing.T) { voterWithFullDisk(t, loopdev.Mount(t, "btrfs", 256<<20)) })
}

func voterWithFullDisk(t *testing.T, dir string) {
	t.Helper()
	addr, trans := raft.NewInmemTransport("a")
	fsm := &counting{}
	start := func(first bool) (*raft.Raft, files) {
		t.Helper()
		f, err := openFiles(raftDir(dir), pki.Role("host"), "a", zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		c := countingConfig(f.id)
		if first {
			conf := raft.Configuration{Servers: []raft.Server{{ID: c.LocalID, Address: addr}}}
			if err := raft.BootstrapCluster(c, f.store, f.store, f.snaps, trans, conf); err != nil {
				t.Fatal(err)
			}
		}
		leads := make(chan bool, 1)
		c.NotifyCh = leads
		store := monitoredStore{f.store, "raft.db", &durable.LatencyMonitor{}}
		r, err := raft.NewRaft(c, fsm, store, store, f.snaps, trans)
		if err != nil {
			t.Fatal(err)
		}
		for !<-leads {
		}
		return r, f
	}
	n := 0
	apply := func(r *raft.Raft, entries int) {
		t.Helper()
		for range entries {
			n++
			if err := r.Apply(fmt.Appendf(nil, "entry %d", n), 0).Error(); err != nil {
				t.Fatalf("entry %d: %v", n, err)
			}
		}
	}
	stop := func(r *raft.Raft, f files) {
		t.Helper()
		if err := errors.Join(r.Shutdown().Error(), f.store.Close()); err != nil {
			t.Fatal(err)
		}
	}
	r, f := start(true)
	apply(r, 3)
	other := loopdev.Fill(t, dir)
	apply(r, 300)
	if err := r.Snapshot().Error(); err == nil || !strings.Contains(err.Error(), unix.ENOSPC.Error()) {
		t.Errorf("a snapshot on a full disk: %v", err)
	}
	stop(r, f)
	fsm = &counting{}
	r, f = start(false)
	apply(r, 3)
	if err := os.RemoveAll(other); err != nil {
		t.Fatal(err)
	}
	if err := r.Snapshot().Error(); err != nil {
		t.Errorf("a snapshot, now that there is space: %v", err)
	}
	stop(r, f)
	if fsm.err != nil || fsm.last != n {
		t.Errorf("entry %d of %d was applied last: %v", fsm.last, n, fsm.err)
	}
}

// After a snapshot, Btrfs copies on write even what is marked otherwise.
func TestLogWithoutReserveIsReported(t *testing.T) {
	dir := loopdev.Mount(t, "btrfs", 256<<20)
	m := founder(t, newNetwork(), "a")
	m.stop()
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil { // as after an upgrade, the log is still copied on write
		t.Fatal(err)
	}
	m.dir = dir
	m.start()
	eventually(t, "the log is current", m.node.Current)
	if out, err := exec.Command("btrfs", "subvolume", "snapshot", dir, filepath.Join(dir, "snapshot")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	other := loopdev.Fill(t, dir)
	eventually(t, "the log is full", m.node.LogFull)
	if err := os.RemoveAll(other); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the log has space again", func() bool { return !m.node.LogFull() })
}

// A term or vote that can't be written is neither lost nor reported as stored: the writer blocks.
func TestVotesWaitForSpace(t *testing.T) {
	tries := 0
	began := time.Now()
	err := retryWhileFull(func() error {
		if tries++; tries < 3 {
			return fmt.Errorf("write: %w", unix.ENOSPC)
		}
		return unix.EIO
	})
	if tries != 3 || !errors.Is(err, unix.EIO) || time.Since(began) < diskFullRetryInterval {
		t.Errorf("%d tries within %v: %v", tries, time.Since(began), err)
	}
}
