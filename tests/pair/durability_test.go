package pair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
)

// inBothModes runs a script on a protected guest, with checkpoints and in lockstep.
func inBothModes(t *testing.T, script func(w *world, replica *process)) {
	t.Helper()
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	s.quiet = true
	for _, s.lockstep = range []bool{false, true} {
		w := s.run(t, 1, []incident{{kind: "script", after: silence, script: func(w *world) { script(w, w.process(w.assignment().Replica)) }}}, false)
		if w.failed != nil {
			t.Errorf("lockstep %t: %s: %s\n%s", s.lockstep, w.failed.rule, w.failed.what, w.traceTail(60))
		}
	}
}

// until waits for a condition.
func (w *world) until(what string, holds func() bool) {
	for end := time.Now().Add(recoveryTimeout); !w.broken() && !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			w.violation("progress", "timed out waiting until %s", what)
		}
	}
}

// untilRunIsAhead waits, in lockstep, until clients know of a disk write that is in no epoch yet.
func (w *world) untilRunIsAhead(replica *process) {
	w.until("the run is ahead of its epoch", func() bool {
		var s ipc.Status
		w.process(w.assignment().Primary).roles.Engine().Status(&s)
		replica.m.lock.Lock()
		defer replica.m.lock.Unlock()
		common, seen := replica.m.began, w.lastSeen()
		if replica.m.branch == nil || !replica.m.running || s.EpochCaptured != s.EpochAcked {
			return !w.mode.RunsReplica()
		}
		for block, value := range seen.disk {
			// The loss of a write to an empty block can pass for a later write of zeros.
			if uint64(value) > common.id && !common.maybe(block, 0) {
				return true
			}
		}
		return false
	})
}

func (p *process) reportsLag() bool {
	return slices.ContainsFunc(p.roles.Facts(), func(f ipc.Fact) bool { return f.Kind == ipc.FactLag })
}

// Epochs share an fsync, so the journal keeps up and a failover waits for a few fsyncs only.
func TestSlowFsyncs(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		const fsync = 100 * time.Millisecond
		w.slowFsyncs(replica.host, fsync, recoveryTimeout)
		for end := time.Now().Add(40 * fsync); time.Now().Before(end) && !w.broken(); w.sleep(fsync / 10) {
			w.process(w.assignment().Primary).roles.Engine().EndEpoch() // as each new connection does
			if lag := replica.store.Lag(); lag > 6*fsync || replica.reportsLag() {
				w.violation("lag", "an fsync takes %v, and the journal is %v behind", fsync, lag)
			}
		}
		w.hosts[w.assignment().Primary.Host].killAll()
		began := time.Now()
		w.until("the replica runs the guest", func() bool { return replica.roles.Engine() != nil })
		if took := time.Since(began); took > 8*fsync {
			w.violation("lag", "an fsync takes %v, and the failover %v", fsync, took)
		}
	})
}

func TestLagIsReported(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		w.slowFsyncs(replica.host, 4*time.Second, time.Second)
		w.until("the replica reports its lag", replica.reportsLag)
		w.resting.Store(true)
		w.until("the report ends", func() bool { return !replica.reportsLag() })
	})
}

// The check is checkCleanEnd's. The shutdown comes at once, or after the run's writes have been journalled.
func TestReplicaShutsDown(t *testing.T) {
	for _, after := range []time.Duration{0, 2 * time.Second} {
		inBothModes(t, func(w *world, replica *process) {
			w.untilRunIsAhead(replica)
			w.slowFsyncs(replica.host, silence, recoveryTimeout)
			w.isolate(recoveryTimeout)
			if w.sleep(after); after > 0 {
				replica.roles.Side().Step(replicafsm.Abandon{})
			} else {
				replica.shutDown()
			}
			w.until("its disk is checked", func() bool {
				w.mu.Lock()
				defer w.mu.Unlock()
				return w.counts["clean ends of a replica"] > 0
			})
		})
	}
}

func TestReplicaLosesPowerWithoutQuorum(t *testing.T) {
	for range 4 { // depending on scheduling, a single run now and then passes without the stash
		losePowerWithoutQuorum(t)
	}
}

func losePowerWithoutQuorum(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		w.untilRunIsAhead(replica)
		w.isolateReplica(2 * time.Second)
		h, seen := replica.host, w.lastSeen()
		h.away.Store(true)
		defer h.away.Store(false)
		h.volume().Cut()
		w.until("the host is back", h.isUp)
		dir := configOf(h.volume()).GuestDir(guestName)
		disk := store.DiskConfig{Path: disks.Paths(dir, w.assignment().Spec)[0], Size: diskBytes}
		s, err := store.Open(context.Background(), store.Config{Guest: guestName, Journal: disks.Journal(dir), Disks: []store.DiskConfig{disk}, RegionBytes: blockStep})
		if err == nil {
			w.checkHolds("the recovered disk", s.Disks()[0], seen)
			err = s.Close()
		}
		if err != nil {
			w.violation("start", "%v", err)
		}
	})
}

// requestFork returns a function that waits for the fork, and one that ends it.
func (p *process) requestFork(follow bool) (open func() (*fork.Fork, error), end func()) {
	here, there := net.Pipe()
	o := fork.NewOrigin(context.Background(), there, io.NewSectionReader(p.m.ram, 0, ramBytes), p.store, 4*diskBytes)
	if follow {
		o.Follow()
	}
	p.roles.Side().Fork(o)
	p.w.undo.Go(func() { _ = o.Serve() })
	return func() (*fork.Fork, error) { return fork.Open(here, diskBytes) }, func() { here.Close() }
}

// Drills, snapshots and exports read a fork. Backups and site copies read the store.
func TestReadersSeeAcknowledgedWrites(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		for range 3 {
			w.untilRunIsAhead(replica)
			w.resting.Store(true) // so that a heartbeat comes before the next epoch
			seen := w.lastSeen()
			open, end := replica.requestFork(false)
			_, err := replica.roles.Side().AwaitUpToDate(context.Background())
			err = errors.Join(err, replica.store.Applied()())
			w.checkHolds("a backup's source", replica.m.disk, seen)
			var forked []*fork.Disk
			f, openErr := open()
			if err = errors.Join(err, openErr); err == nil {
				forked, err = f.Disks()
			}
			if err != nil {
				w.violation("fork", "%v", err)
			} else {
				w.checkHolds("a fork", forked[0], seen)
			}
			end()
			w.resting.Store(false)
		}
	})
}

// A drill that compares replies gets each of them, and lockstep resumes afterwards.
func TestComparisonGetsEveryReply(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		acked := func() uint64 {
			var s ipc.Status
			w.process(w.assignment().Primary).roles.Engine().Status(&s)
			return uint64(s.EpochAcked)
		}
		complete := acked() + 8 // for so many epochs after its memory copy, a replica may lack frames
		w.until("the replica has all frames", func() bool { return acked() >= complete })
		w.untilRunIsAhead(replica)
		open, end := replica.requestFork(true)
		f, err := open()
		if err == nil {
			err = w.checkReplies(f.TrafficRecords(), 50)
		}
		if end(); err != nil {
			w.violation("fork", "%v", err)
		}
		w.resting.Store(true)
		w.sleep(10 * time.Second)
		w.resting.Store(false)
		w.untilRunIsAhead(replica)
	})
}

// checkReplies reads n replies, between which none may be missing.
func (w *world) checkReplies(next func() (fork.TrafficRecord, error), n int) error {
	for last := (*guestState)(nil); n > 0; {
		p, err := next()
		if err != nil {
			return err
		}
		if p.FrameKind != fork.Sent {
			continue
		}
		w.mu.Lock()
		reply := w.states[binary.LittleEndian.Uint64(p.Data)]
		w.mu.Unlock()
		for m := reply.prev; last != nil && m != last; m = m.prev {
			if m.speaks {
				return fmt.Errorf("the reply of step %d is missing", m.serial)
			}
		}
		last, n = reply, n-1
	}
	return nil
}
