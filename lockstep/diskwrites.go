package lockstep

import "github.com/pollux-ha/pollux/checkpoint"

// diskWrites collects the current epoch's disk writes for the replica.
type diskWrites struct {
	on     bool // a replica needs the writes
	writes []checkpoint.DiskWrite
	bytes  int // cost of the writes to the replica
	copied int // the part of bytes that a sync has copied
}

// copyFull reports whether a sync has used its share of the epoch. The share is limit bytes or, if more, as much as the
// guest has written, up to 3*limit.
func (m *diskWrites) copyFull(limit int) bool {
	return m.copied >= min(max(limit, m.bytes-m.copied), 3*limit)
}

const (
	// zeroCost is the cost of zeroing a range: roughly the bytes that the replica could write in the same time.
	zeroCost = 4096
	// writeCost is the overhead of any other write, in bytes. The replica counts the same.
	writeCost = 64
)

func (m *diskWrites) add(w checkpoint.DiskWrite) {
	switch {
	case m.merge(&w):
	case w.Zeros > 0:
		m.writes, m.bytes = append(m.writes, w), m.bytes+zeroCost
	default:
		m.writes, m.bytes = append(m.writes, w), m.bytes+len(w.Data)+writeCost
	}
}

// merge merges w into the last write if both zero adjacent ranges, as happens when a sparse disk is copied. It reports
// whether it did.
func (m *diskWrites) merge(w *checkpoint.DiskWrite) bool {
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

// take returns the epoch's writes and resets m for the next epoch.
func (m *diskWrites) take() (writes []checkpoint.DiskWrite) {
	writes, *m = m.writes, diskWrites{on: m.on}
	return writes
}

// DiskWritten records a completed write to the local disk, and retains data if a replica needs it. The caller must hold
// the device lock.
func (e *Engine) DiskWritten(disk int, offset int64, data []byte) (kept bool) {
	return e.diskChanged(checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Data: data})
}

// DiskZeroed records that a range of the local disk was zeroed. The caller must hold the device lock.
func (e *Engine) DiskZeroed(disk int, offset, n int64, unmap bool) {
	e.diskChanged(checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Zeros: n, Unmap: unmap})
}

func (e *Engine) diskChanged(w checkpoint.DiskWrite) (mirrored bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.diskWrites.on {
		return false
	}
	e.diskWrites.add(w)
	e.peer.wrote(&w)
	e.kick()
	return true
}
