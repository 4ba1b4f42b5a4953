package lockstep

import "github.com/pollux-ha/pollux/checkpoint"

// mirror is what the running epoch has written to the guest's disks, for the replica.
type mirror struct {
	on     bool // somebody needs it
	writes []checkpoint.DiskWrite
	bytes  int // what the writes cost the replica
	copied int // the part of that which a synchronization has copied
}

// copyFull reports that a synchronization has had its part of the epoch: limit bytes, or as much as the guest has written, up to three times that.
func (m *mirror) copyFull(limit int) bool {
	return m.copied >= min(max(limit, m.bytes-m.copied), 3*limit)
}

const (
	// zeroCost is what a zeroed range costs: about what the replica could write in the time that it takes.
	zeroCost = 4096
	// writeCost is what every other write costs beside its bytes, as the replica counts it too.
	writeCost = 64
)

func (m *mirror) add(w checkpoint.DiskWrite) {
	switch {
	case m.joins(&w):
	case w.Zeros > 0:
		m.writes, m.bytes = append(m.writes, w), m.bytes+zeroCost
	default:
		m.writes, m.bytes = append(m.writes, w), m.bytes+len(w.Data)+writeCost
	}
}

// joins makes w part of the last write where it goes on zeroing there, as the copy of a sparse disk does.
func (m *mirror) joins(w *checkpoint.DiskWrite) bool {
	if w.Zeros == 0 || len(m.writes) == 0 {
		return false
	}
	last := &m.writes[len(m.writes)-1]
	if last.Zeros == 0 || last.Disk != w.Disk || last.Unmap != w.Unmap || last.Offset+last.Zeros != w.Offset {
		return false
	}
	last.Zeros += w.Zeros
	return true
}

// take ends an epoch and returns what it has written.
func (m *mirror) take() (writes []checkpoint.DiskWrite) {
	writes, *m = m.writes, mirror{on: m.on}
	return writes
}

// DiskWritten notes a write that has landed in the local disk, and keeps data if a replica needs it. The device lock is held.
func (e *Engine) DiskWritten(disk int, offset int64, data []byte) (kept bool) {
	return e.diskChanged(checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Data: data})
}

// DiskZeroed notes a range that has become zero in the local disk. The device lock is held.
func (e *Engine) DiskZeroed(disk int, offset, n int64, unmap bool) {
	e.diskChanged(checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Zeros: n, Unmap: unmap})
}

func (e *Engine) diskChanged(w checkpoint.DiskWrite) (mirrored bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.mirror.on {
		return false
	}
	e.mirror.add(w)
	e.peer.wrote(&w)
	e.kick()
	return true
}
