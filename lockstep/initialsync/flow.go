package initialsync

import "github.com/pollux-ha/pollux/checkpoint"

// maxQueued digests take 8 MiB. Those of 20 TiB would take 10 GiB.
const maxQueued = 1 << 18

// Flow returns a flow control message that keeps the queue of digests short, or nil. The copying goroutine calls it.
func (f *Sync) Flow() *checkpoint.DigestFlow {
	f.mu.Lock()
	defer f.mu.Unlock()
	queued := 0
	for i := range f.disks {
		queued += len(f.disks[i].compare)
	}
	if f.paused && queued > maxQueued/2 || !f.paused && queued < maxQueued {
		return nil
	}
	f.paused = !f.paused
	return &checkpoint.DigestFlow{Pause: f.paused}
}
