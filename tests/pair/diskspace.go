package pair

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// outgrown has the replica's host run out of disk space for a while, and watches the guest.
func (w *world) outgrown() {
	const maxStall = 8 * time.Second
	a := w.assignment()
	disks := w.hosts[a.Replica.Host].volume()
	disks.Fill(true)
	frameCount := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.counts["frames"]
	}
	last, since := frameCount(), time.Now()
	for end := time.Now().Add(4 * maxStall); time.Now().Before(end) && !w.broken(); w.sleep(20 * time.Millisecond) {
		if n := frameCount(); n != last {
			last, since = n, time.Now()
		}
		if time.Since(since) > maxStall {
			w.violation("progress", "the guest waits for the disk of its replica")
		}
	}
	if now := w.assignment(); now.Mode != raftstate.Solo || now.Primary != a.Primary {
		w.violation("progress", "the replica's disk has been full for %v, and the guest is %s on %v", 4*maxStall, string(now.Mode), now.Primary)
	}
	disks.Fill(false)
}

// stalled has the replica's disk answer nothing for some seconds: its journal runs full, and the guest waits for it. That is no
// reason to take the guest there.
func (w *world) stalled() {
	const stall = 3 * time.Second
	a := w.assignment()
	for _, disk := range w.process(a.Replica).store.Disks() {
		if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: stall.Seconds()}); err != nil {
			w.violation("start", "%v", err)
		}
	}
	w.sleep(2 * stall)
	if now := w.assignment(); now.Primary != a.Primary {
		w.violation("blame", "the disk of %v has stood still, and the guest has gone there", a.Replica)
	}
}
