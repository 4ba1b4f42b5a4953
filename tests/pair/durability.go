package pair

import (
	"bytes"
	"io"
	"path"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// withLockstepIncidents inserts one incident that concerns a run's disk writes into a schedule.
func withLockstepIncidents(seed uint64, all []incident) []incident {
	d := newDice(seed, "lockstep", 0)
	return slices.Insert(all, d.n(len(all)), incident{
		kind: []string{"slow fsyncs", "replica shuts down", "replica is isolated"}[d.n(3)], host: []string{"a", "b"}[d.n(2)],
		after: d.duration(400 * time.Millisecond), long: d.duration(600 * time.Millisecond),
	})
}

type slowJournal struct {
	journal.File
	host *host
}

func (h *host) wrapJournal(f journal.File) journal.File { return slowJournal{f, h} }

func (j slowJournal) Sync() error {
	time.Sleep(time.Duration(j.host.fsync.Load()))
	return j.File.Sync()
}

func (w *world) slowFsyncs(h *host, each, lasting time.Duration) {
	h.fsync.Store(int64(each))
	w.later(lasting, func() { h.fsync.Store(0) })
}

// isolate takes away the replication links and the quorum for a while.
func (w *world) isolate(d time.Duration) {
	w.mute.Store(true)
	w.cut(d, 0)
	w.later(d, func() { w.mute.Store(false) })
}

// isolateReplica returns the replica, or nil, when it has been isolated for d. The isolation ends shortly after.
func (w *world) isolateReplica(d time.Duration) *process {
	w.isolate(d + silence)
	w.sleep(d)
	return w.process(w.assignment().Replica)
}

// shutDown is SIGTERM.
func (p *process) shutDown() {
	if p != nil && !p.dead() && !p.frozen() && p.waits() {
		p.end(ipc.ExitDone, "its host shuts down")
	}
}

// lastSeen returns the newest guest state that clients know of.
func (w *world) lastSeen() *guestState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}

// checkCleanEnd checks that the replica of a protected guest has left all acknowledged writes on its disk, durably.
func (w *world) checkCleanEnd(p *process) {
	seen, a := w.lastSeen(), w.assignment()
	if a.Mode != raftstate.Protected || a.Replica != p.processID || a.IsGone(p.processID) || p.store.Err() != nil || p.host.hurt.Load() {
		return
	}
	if disk := p.disks.Survivor(shim.Nothing).File(path.Join("guests", guestName, "disk0.raw")); !p.dead() {
		w.count("clean ends of a replica")
		w.checkHolds("the disk that "+p.String()+" has left", bytes.NewReader(disk), seen)
	}
}

// checkHolds checks that a disk has what the guest had written in a given state, or something later.
func (w *world) checkHolds(what string, disk io.ReaderAt, least *guestState) {
	b := make([]byte, blockBytes)
	for block := range usedBlocks {
		_, err := disk.ReadAt(b, blockAt(block))
		value, whole := blockValue(b)
		w.mu.Lock()
		good := err == nil && whole && w.may(least, block, value)
		w.mu.Unlock()
		if !good {
			w.violation("acknowledged writes", "%s has %d in block %d (error: %v); clients know of %d, at step %d", what, value, block, err, least.disk[block], least.serial)
			return
		}
	}
}
