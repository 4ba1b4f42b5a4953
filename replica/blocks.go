package replica

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
)

// maxLooks is how many ranges of disks are looked at for a primary at a time: a primary asks for fewer.
const maxLooks = 64

// inDisk refuses a range that is not on the disk.
func (x *session) inDisk(disk uint8, r checkpoint.BlockRange) error {
	return x.onceGrown(func() error {
		sizes := x.s.cfg.Disks.Sizes()
		if int(disk) >= len(sizes) || uint64(r.Offset) > sizes[disk] || uint64(r.Bytes) > sizes[disk]-uint64(r.Offset) {
			return fmt.Errorf("%w: the primary speaks of %d bytes at %d of disk %d, which is not there", checkpoint.ErrCorrupt, r.Bytes, r.Offset, disk)
		}
		return nil
	})
}

// blocks answers a primary whose disk can't be read. Only a complete copy can help. Nobody has written to the range
// since the epoch that is asked for, so every later epoch holds the same there.
func (x *session) blocks(m *checkpoint.BlocksWanted) error {
	s := x.s
	if err := x.inDisk(m.Disk, checkpoint.BlockRange{Offset: m.Offset, Bytes: m.Bytes}); err != nil {
		return err
	}
	answer := &checkpoint.BlocksCopy{Read: m.Read, Epoch: s.image.Epoch}
	_, _, whole := s.State()
	if !whole || s.image.Epoch < m.Epoch {
		return x.write(answer)
	}
	select {
	case x.looks <- struct{}{}:
	default:
		return x.write(answer)
	}
	// The read is queued now, after the epoch that the answer names and before any later one. It may take a while.
	wait := s.cfg.Disks.Look(int(m.Disk), m.Offset, m.Bytes)
	s.running.Go(func() {
		defer func() { <-x.looks }()
		data, err := wait()
		if err != nil {
			s.log.Error("a range of a disk that the primary can't read can't be read here, either", zap.Error(err))
		}
		answer.Data = data
		_ = x.write(answer) // an error ends the stream's reader, too
	})
	return nil
}

// compareBlocks compares ranges of a disk with the primary's sums, as of the newest epoch. Those that are bad here are sent
// again, in order with the guest's writes.
func (x *session) compareBlocks(m *checkpoint.BlockSums) error {
	s := x.s
	for _, r := range m.Ranges {
		if err := x.inDisk(m.Disk, r.BlockRange); err != nil {
			return err
		}
	}
	if _, _, whole := s.State(); !whole || s.image.Epoch != m.Epoch {
		return nil
	}
	select {
	case x.looks <- struct{}{}:
	default:
		return nil // the scrub comes to these ranges again
	}
	wait := s.cfg.Disks.Compare(int(m.Disk), m.Ranges)
	s.running.Go(func() {
		defer func() { <-x.looks }()
		differ, unreadable, err := wait()
		if err != nil {
			return // the store has failed, and says so
		}
		for _, lost := range []*checkpoint.BlocksLost{{Disk: m.Disk, Differs: true, Ranges: differ}, {Disk: m.Disk, Ranges: unreadable}} {
			if len(lost.Ranges) > 0 {
				s.log.Error("ranges of a disk are not what the primary has: it is to send them again", zap.Uint8("disk", m.Disk), zap.Bool("can_be_read", lost.Differs),
					zap.Int64("first", lost.Ranges[0].Offset), zap.Int("ranges", len(lost.Ranges)), zap.Uint64("epoch", uint64(m.Epoch)))
				_ = x.write(lost) // an error ends the stream's reader, too
			}
		}
	})
	return nil
}

// exchange passes a BlockQuery or a BlockReply to the store.
func (x *session) exchange(m checkpoint.Message) {
	if q, ok := m.(*checkpoint.BlockQuery); ok && q.Bytes == 0 {
		x.s.cfg.Disks.Connect(func(m checkpoint.Message) { _ = x.write(m) }, x.gone) // an error ends the stream's reader, too
		return
	}
	x.s.cfg.Disks.Receive(m)
}
