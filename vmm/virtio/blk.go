package virtio

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Feature bits, requests and limits of a disk (section 5.2).
//
// VIRTIO_BLK_F_CONFIG_WCE is not offered: the cache is always a write-back cache, whose content FLUSH makes
// durable. A guest that could turn it off would only make each of its writes pay for a flush.
const (
	blkFeatureSizeMax     = 1 << 1
	blkFeatureSegMax      = 1 << 2
	blkFeatureRO          = 1 << 5
	blkFeatureBlkSize     = 1 << 6
	blkFeatureFlush       = 1 << 9
	blkFeatureTopology    = 1 << 10
	blkFeatureMQ          = 1 << 12
	blkFeatureDiscard     = 1 << 13
	blkFeatureWriteZeroes = 1 << 14

	blkIn          = 0 // VIRTIO_BLK_T_IN and so on
	blkOut         = 1
	blkFlush       = 4
	blkGetID       = 8
	blkDiscard     = 11
	blkWriteZeroes = 13

	blkUnmap = 1 // flag of a range to zero: its space may go

	blkOK          = 0 // VIRTIO_BLK_S_OK and so on
	blkIOErr       = 1
	blkUnsupported = 2

	blkHeaderSize = 16
	blkRangeSize  = 16 // struct virtio_blk_discard_write_zeroes
	blkIDSize     = diskio.SerialBytes
	sectorSize    = 512

	blkQueueSize  = 256
	blkSegMax     = 126
	blkSizeMax    = 64 << 10               // of a segment
	blkRequestMax = blkSegMax * blkSizeMax // bytes; a longer request fails

	// Ranges of one request. Giving space back is quick on whatever can do it; zeros that keep their
	// space may have to be written, and a drain waits for the whole request.
	//
	// One range is offered for a discard: Windows' driver (viostor) wrote beyond its own memory from the 17th
	// on until January 2026. Guests that were told of 64 are still running.
	blkDiscardOffered = 1
	blkDiscardSegs    = 64
	blkDiscardSectors = 256 << 20 / sectorSize
	// Its users report that Windows 11 gives no space back since May 2026 where a disk wants to hear of smaller ranges than this.
	blkDiscardAlign = 32 << 10
	blkZeroSegs     = 1
	blkZeroSectors  = 64 << 20 / sectorSize
)

// Blk is a virtio disk. It takes requests off all its queues in the order in which they were submitted, and has a diskio.Queue
// execute them. The data of a write is copied out of guest memory when the request is taken off the ring.
//
// The requests that have been taken off the rings and not completed are part of the disk's state: queue and head of the descriptor
// chain, in the order of submission. What they ask for is read from guest memory again when Activate issues them, but for the ranges
// of a discard: Windows' driver had one list for all of them, which the next one changed.
type Blk struct {
	device
	*diskio.Queue
	readOnly bool
	sectors  uint64 // of 512 bytes, by which requests count whatever a logical block is
	logical  uint32
	physical uint32
	serial   [blkIDSize]byte

	chain    chain
	inflight []pending            // in the order of submission
	taken    [][blkQueueSize]bool // the same as a set, for each queue
	full     bool                 // rings were left alone because the Queue was full
	loading  uint16               // version of the state that is being restored
	failed   failedWrites
	drive    *driveState // nil: the disk has one medium for good
}

// flight names a request in flight.
type flight struct {
	queue uint8
	head  uint16
}

// pending is what is known of a request in flight.
type pending struct {
	flight
	discard []diskio.Range // what a discard asks for, if it was submitted on this host
}

// NewBlk makes a disk and puts it on the bus. It begins suspended. The device lock is held.
func NewBlk(p platform.Platform, h *pci.Host, c diskio.Config) (*Blk, error) {
	b := &Blk{}
	if err := b.init(p, h, c); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *Blk) init(p platform.Platform, h *pci.Host, c diskio.Config) error {
	c, err := c.Checked()
	if err != nil {
		return err
	}
	queues := c.Queues
	b.readOnly, b.logical, b.physical = c.ReadOnly, c.LogicalBlock, c.PhysicalBlock
	b.sectors, b.taken = uint64(c.File.Size())/sectorSize, make([][blkQueueSize]bool, queues)
	copy(b.serial[:], c.Serial)
	d := diskio.Device{Finish: b.complete, Refill: b.refill}
	if b.drive != nil {
		d.GiveUp = b.fail
	}
	b.Queue = diskio.NewQueue(p, c, d)
	features := uint64(blkFeatureSizeMax | blkFeatureSegMax | blkFeatureBlkSize | blkFeatureFlush | blkFeatureTopology)
	if c.ReadOnly {
		features |= blkFeatureRO
	} else {
		features |= blkFeatureDiscard | blkFeatureWriteZeroes
	}
	if queues > 1 {
		features |= blkFeatureMQ
	}
	sizes := make([]uint16, queues)
	for i := range sizes {
		sizes[i] = blkQueueSize
	}
	kind := kindBlk
	if b.drive != nil {
		kind = kindDrive
	}
	b.hotSlot = c.Slot
	return b.attach(p, h, b, kind, c.Index, features, sizes...)
}

// Close gives back what the disk holds, but not its file. Drain comes before it. The device lock is held.
func (b *Blk) Close() error {
	b.close()
	return nil
}

// abandon ends all requests under way without completing them.
func (b *Blk) abandon() {
	b.Abandon()
	b.full = false
}

func (b *Blk) forget() {
	b.inflight = b.inflight[:0]
	clear(b.taken)
}

// Grow tells the guest that the disk's file has become larger, if it has. The device lock is held.
func (b *Blk) Grow() {
	if b.active { // else Activate will see it
		b.grow()
	}
}

func (b *Blk) grow() {
	if sectors := uint64(b.Size()) / sectorSize; sectors > b.sectors {
		b.sectors = sectors
		b.configChanged()
	}
}

func (b *Blk) start() {}

func (b *Blk) reset() {
	b.failed = nil
	b.abandon()
	b.forget()
}

func (b *Blk) suspend() { b.abandon() }

// activate issues the requests in flight again.
func (b *Blk) activate() error {
	b.abandon()
	if b.drive != nil {
		b.exchange()
	} else {
		b.grow()
	}
	b.Resume()
	if !b.running() {
		return nil
	}
	flights := slices.Clone(b.inflight)
	b.forget()
	for i := range flights {
		f := &flights[i]
		err := b.queues[f.queue].parse(&b.chain, f.head)
		if err == nil {
			err = b.submit(int(f.queue), f)
		}
		if err != nil { // the guest has changed the chain since
			b.needsReset()
			break
		}
	}
	b.Wake()
	return nil
}

// config is the disk's configuration (section 5.2.4), as far as the features offered reach.
func (b *Blk) config() []byte {
	var c [60]byte
	le := binary.LittleEndian
	le.PutUint64(c[0:], b.sectors)
	le.PutUint32(c[8:], blkSizeMax)
	le.PutUint32(c[12:], blkSegMax)
	le.PutUint32(c[20:], b.logical)
	c[24] = byte(bits.TrailingZeros32(b.physical / b.logical))
	le.PutUint16(c[26:], uint16(b.physical/b.logical)) // the least that a guest should write at once
	if n := len(b.taken); n > 1 {
		le.PutUint16(c[34:], uint16(n))
	}
	if !b.readOnly {
		le.PutUint32(c[36:], blkDiscardSectors)
		le.PutUint32(c[40:], blkDiscardOffered)
		le.PutUint32(c[44:], max(b.physical, blkDiscardAlign)/sectorSize)
		le.PutUint32(c[48:], blkZeroSectors)
		le.PutUint32(c[52:], blkZeroSegs)
		c[56] = 1 // write_zeroes_may_unmap
	}
	return c[:]
}
