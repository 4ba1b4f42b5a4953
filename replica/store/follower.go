package store

import (
	"maps"
	"sync"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// Follower records what was written since the last backups to one destination, so that the next one compares no
// checksums, and costs only as much as has changed. The zero value is ready.
type Follower struct {
	mu     sync.Mutex                     // held during a backup
	passes map[string]map[*Disk]*cbt.Pass // by backup ID; they stay open to record writes
}

// Sequel makes a backup one of a Follower's. It runs beside any other backup.
type Sequel struct {
	*Follower
	// ID identifies this backup, and Base the one that the destination has. Checksums are compared if Base is not known.
	ID, Base string
}

// begin waits for the Follower's previous backup, and forgets all but the base.
func (q *Sequel) begin() {
	q.mu.Lock()
	maps.DeleteFunc(q.passes, func(id string, passes map[*Disk]*cbt.Pass) bool {
		if id != q.Base {
			for _, p := range passes {
				p.Close()
			}
		}
		return id != q.Base
	})
}

// previous returns the base's pass over a disk, or nil. q may be nil.
func (q *Sequel) previous(d *diskBackup) *cbt.Pass {
	if q == nil {
		return nil
	}
	if p := q.passes[q.Base][d.view.disk]; p != nil && p.Size() == d.pass.Size() {
		return p
	}
	return nil
}

// end takes over the passes of a backup, even a failed one: only the destination knows whether it has arrived. A disk
// with damage is left out, so that its checksums are compared until it has been repaired.
func (q *Sequel) end(disks []*diskBackup) {
	defer q.mu.Unlock()
	passes := map[*Disk]*cbt.Pass{}
	for _, d := range disks {
		if d.pass.Mismatches > 0 || len(d.view.disk.Damage()) > 0 || q.ID == q.Base {
			d.pass.Close()
		} else {
			passes[d.view.disk] = d.pass
		}
	}
	if q.passes == nil {
		q.passes = map[string]map[*Disk]*cbt.Pass{}
	}
	if q.ID != q.Base {
		q.passes[q.ID] = passes
	}
}
