package replica

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
)

// maxPeerReads limits the concurrent disk reads on behalf of the primary. A primary requests fewer than that.
const maxPeerReads = 64

// checkRange returns an error if r is not within the disk.
func (x *session) checkRange(disk uint8, r checkpoint.BlockRange) error {
	return x.retryAfterGrow(func() error {
		sizes := x.s.cfg.Disks.Sizes()
		if int(disk) >= len(sizes) || uint64(r.Offset) > sizes[disk] || uint64(r.Bytes) > sizes[disk]-uint64(r.Offset) {
			return fmt.Errorf("%w: the primary speaks of %d bytes at %d of disk %d, which is not there", checkpoint.ErrCorrupt, r.Bytes, r.Offset, disk)
		}
		return nil
	})
}

// serveBlocks serves a range that the primary cannot read from its own disk. Only a complete copy can supply it. The range
// has not been written since the requested epoch, so every later epoch has the same data there.
func (x *session) serveBlocks(m *checkpoint.BlocksWanted) error {
	s := x.s
	if err := x.checkRange(m.Disk, checkpoint.BlockRange{Offset: m.Offset, Bytes: m.Bytes}); err != nil {
		return err
	}
	reply := &checkpoint.BlocksCopy{ID: m.ID, Epoch: s.image.Epoch}
	_, _, complete := s.State()
	if !complete || s.image.Epoch < m.Epoch {
		return x.write(reply)
	}
	select {
	case x.readSlots <- struct{}{}:
	default:
		return x.write(reply)
	}
	// Queue the read now, after the epoch named in the reply and before any later one. It may be slow.
	wait := s.cfg.Disks.ReadCommitted(int(m.Disk), m.Offset, m.Bytes)
	s.running.Go(func() {
		defer func() { <-x.readSlots }()
		data, err := wait()
		if err != nil {
			s.log.Error("a range of a disk that the primary can't read can't be read here, either", zap.Error(err))
		}
		reply.Data = data
		_ = x.write(reply) // the stream's reader sees the error too
	})
	return nil
}

// compareBlocks compares disk ranges with the primary's checksums, as of the latest epoch. The primary resends the
// ranges that are bad here, ordered with the guest's writes.
func (x *session) compareBlocks(m *checkpoint.BlockSums) error {
	s := x.s
	for _, r := range m.Ranges {
		if err := x.checkRange(m.Disk, r.BlockRange); err != nil {
			return err
		}
	}
	if _, _, complete := s.State(); !complete || s.image.Epoch != m.Epoch {
		return nil
	}
	select {
	case x.readSlots <- struct{}{}:
	default:
		return nil // the scrub will revisit these ranges
	}
	wait := s.cfg.Disks.Compare(int(m.Disk), m.Ranges)
	s.running.Go(func() {
		defer func() { <-x.readSlots }()
		differ, unreadable, err := wait()
		if err != nil {
			return // the store has failed and reports that itself
		}
		for _, lost := range []*checkpoint.BlocksLost{{Disk: m.Disk, Differs: true, Ranges: differ}, {Disk: m.Disk, Ranges: unreadable}} {
			if len(lost.Ranges) > 0 {
				s.log.Error("ranges of a disk are not what the primary has: it is to send them again", zap.Uint8("disk", m.Disk), zap.Bool("can_be_read", lost.Differs),
					zap.Int64("first", lost.Ranges[0].Offset), zap.Int("ranges", len(lost.Ranges)), zap.Uint64("epoch", uint64(m.Epoch)))
				_ = x.write(lost) // the stream's reader sees the error too
			}
		}
	})
	return nil
}

// forwardToStore passes a BlockQuery or a BlockReply to the store.
func (x *session) forwardToStore(m checkpoint.Message) {
	if q, ok := m.(*checkpoint.BlockQuery); ok && q.Bytes == 0 {
		x.s.cfg.Disks.Connect(func(m checkpoint.Message) { _ = x.write(m) }, x.gone) // the stream's reader sees the error too
		return
	}
	x.s.cfg.Disks.Receive(m)
}
