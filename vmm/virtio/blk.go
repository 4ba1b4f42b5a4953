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
// VIRTIO_BLK_F_CONFIG_WCE is not offered: the cache is always write-back, and FLUSH makes it durable. A guest that
// could turn it off would only pay for a flush with every write.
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

	blkUnmap = 1 // write-zeroes flag: the range may be deallocated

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

	// Limits on the ranges of one request. Deallocation is fast wherever it is supported, but zeros that stay allocated
	// may have to be written, and a drain waits for the whole request.
	//
	// Only one discard range is advertised, because until January 2026 the Windows driver (viostor) overflowed its
	// buffer from the 17th range on. 64 are accepted, because guests that were offered 64 are still running.
	blkDiscardOffered = 1
	blkDiscardSegs    = 64
	blkDiscardSectors = 256 << 20 / sectorSize
	// Users report that, since May 2026, Windows 11 discards nothing if a disk advertises a smaller alignment than
	// this.
	blkDiscardAlign = 32 << 10
	blkZeroSegs     = 1
	blkZeroSectors  = 64 << 20 / sectorSize
)

// Blk is a virtio disk. It takes requests from all its queues in submission order, and passes them to a diskio.Queue. A
// write's data is copied out of guest memory when the request is taken from the ring.
//
// Requests that have been taken but not completed are part of the disk's state, as queue and descriptor head, in
// submission order. Activate reissues them by reading them from guest memory again, except for the ranges of a discard:
// the Windows driver used a single list for all discards, which the next one overwrote.
type Blk struct {
	device
	*diskio.Queue
	readOnly bool
	sectors  uint64 // in 512-byte units, which requests use whatever the logical block size
	logical  uint32
	physical uint32
	serial   [blkIDSize]byte

	chain    chain
	inflight []pending            // in submission order
	taken    [][blkQueueSize]bool // the same as a set per queue
	full     bool                 // the rings have unread requests, because the Queue was full
	loading  uint16               // version of the state that is being restored
	failed   failedWrites
	drive    *driveState // nil unless the medium can be changed
}

// flight identifies an in-flight request.
type flight struct {
	queue uint8
	head  uint16
}

// pending is the record of an in-flight request.
type pending struct {
	flight
	discard []diskio.Range // a discard's ranges, if it was submitted on this host
}

// NewBlk creates a disk and attaches it to the bus. It starts suspended. The caller holds the device lock.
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

// Close releases the disk's resources, but not its file. Drain must be called first. The caller holds the device lock.
func (b *Blk) Close() error {
	b.close()
	return nil
}

// abandon cancels all outstanding requests without completing them.
func (b *Blk) abandon() {
	b.Abandon()
	b.full = false
}

func (b *Blk) forget() {
	b.inflight = b.inflight[:0]
	clear(b.taken)
}

// Grow notifies the guest if the disk's file has grown. The caller holds the device lock.
func (b *Blk) Grow() {
	if b.active { // otherwise Activate does it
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

// activate reissues the in-flight requests.
func (b *Blk) activate() error {
	b.abandon()
	if b.drive != nil {
		b.switchMedium()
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

// config returns the disk's configuration (section 5.2.4), up to the fields of the offered features.
func (b *Blk) config() []byte {
	var c [60]byte
	le := binary.LittleEndian
	le.PutUint64(c[0:], b.sectors)
	le.PutUint32(c[8:], blkSizeMax)
	le.PutUint32(c[12:], blkSegMax)
	le.PutUint32(c[20:], b.logical)
	c[24] = byte(bits.TrailingZeros32(b.physical / b.logical))
	le.PutUint16(c[26:], uint16(b.physical/b.logical)) // min_io_size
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
