package store

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/undolog"
)

// The journal and the undo log name disks by index, and removing a disk lowers the indexes behind it. A host that was
// down meanwhile still has logs with the old indexes. Open translates both by their terms, and empties them.

// indexAt returns the index in term t of a disk that has index now.
func (d DiskConfig) indexAt(now int, t raftstate.Term) int {
	for _, removal := range d.Shifted {
		if t <= removal {
			now++
		}
	}
	return now
}

// currentWrites translates the journalled writes of term t to the current indexes, and drops those for disks that were
// removed.
func currentWrites(disks []DiskConfig, marks []diskstate.Marker, t raftstate.Term, writes []checkpoint.DiskWrite) (kept []checkpoint.DiskWrite) {
	current := map[int]int{}
	for i, d := range slices.Backward(disks) {
		// An epoch's term can be older than a hot plug that it follows, but a disk has a marker before it takes writes.
		if t >= d.Since || marks[i].State != diskstate.None {
			current[d.indexAt(i, t)] = i
		}
	}
	for _, w := range writes {
		if i, found := current[int(w.Disk)]; found {
			w.Disk = uint8(i)
			kept = append(kept, w)
		}
	}
	return kept
}

// logIndexes returns each disk's index in the undo log of a resync of term t. That of a disk that was added later is
// beyond the log.
func logIndexes(disks []DiskConfig, t raftstate.Term, logged int) (indexes []int) {
	for i, d := range disks {
		if t < d.Since {
			indexes = append(indexes, max(i, logged))
		} else {
			indexes = append(indexes, d.indexAt(i, t))
		}
	}
	return indexes
}

// index returns a disk's index in the log.
func (p *previous) index(disk int) int {
	if disk < len(p.indexes) {
		return p.indexes[disk]
	}
	return disk
}

// hasRemovedDisk reports whether the log has a disk that was removed or renumbered since.
func (p *previous) hasRemovedDisk() bool {
	for i, size := range p.log.Sizes {
		if size > 0 && (i >= len(p.indexes) || p.indexes[i] != i) {
			return true
		}
	}
	return false
}

// undoShifted rolls back an interrupted resync if one of its disks was removed since. The next resync then begins a new
// undo log.
func (s *Store) undoShifted() error {
	p := &s.w.previous
	defer func() { p.indexes = nil }()
	if !p.log.Active() || !p.hasRemovedDisk() {
		return nil
	}
	written := p.log.Time
	if err := s.rollBack(func(time.Time) error { return nil }); err != nil {
		return fmt.Errorf("return to the disks' previous state (deleting the file %s gives it up): %w", undolog.FileName, err)
	}
	for _, d := range s.all() {
		if !d.ReadOnly && d.device == nil {
			_ = os.Chtimes(d.Name(), time.Time{}, written) // it shows operators how old the copy is
		}
	}
	return nil
}
