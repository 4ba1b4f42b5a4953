package virtio

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// completion holds what is needed to return a request's result to the guest.
type completion struct {
	flight
	status    uint8     // overridden if the file I/O fails
	in        []segment // buffers for its data and status
	dataBytes uint64    // writable bytes before the status byte
}

func (b *Blk) kick(i int) {
	b.take(i)
	b.Wake()
}

// take moves requests from a ring to the workers.
func (b *Blk) take(i int) {
	q := &b.queues[i]
	before, _ := b.Held()
	for n := 0; ; n++ {
		if b.Full() {
			b.full = true // refill continues from here
			return
		}
		if waiting, _ := b.Held(); n == int(q.size) || waiting-before >= diskio.MaxTakeBytes {
			b.kickLater(i)
			return
		}
		ok, err := q.pop(&b.chain)
		if err == nil && !ok {
			if ok, err = q.arm(); ok {
				continue
			}
		}
		if err == nil && ok {
			if err = b.submit(i, nil); err != nil {
				q.unpop()
			}
		}
		if err != nil {
			b.needsReset()
			return
		}
		if !ok {
			return
		}
	}
}

// submit passes the request in b.chain, from queue i, to the workers. Requests with invalid parameters take the same
// path. again is the record of a request that is being reissued, or nil for a new one.
func (b *Blk) submit(i int, again *pending) error {
	c := &b.chain
	if b.taken[i][c.head] {
		return fmt.Errorf("descriptor %d is in flight already: %w", c.head, errRing)
	}
	var header [blkHeaderSize]byte
	if c.read(b.p.RAM(), 0, header[:]) < blkHeaderSize || c.writable == 0 {
		return fmt.Errorf("request without header or status: %w", errRing)
	}
	r := b.Request()
	a, _ := r.DeviceData.(*completion)
	if a == nil {
		a = &completion{}
		r.DeviceData = a
	}
	*a = completion{flight: flight{uint8(i), c.head}, in: append(a.in[:0], c.in...), dataBytes: c.writable - 1}
	known := pending{flight: a.flight}
	r.Durable = !b.negotiated(blkFeatureFlush) // section 5.2.6.2
	sector := binary.LittleEndian.Uint64(header[8:])
	switch op := binary.LittleEndian.Uint32(header[:]); op {
	case blkIn:
		if a.status = b.check(sector, a.dataBytes); a.status == blkOK {
			r.Read(int64(sector*sectorSize), int(a.dataBytes))
		}
	case blkOut:
		n := c.readable - blkHeaderSize
		if a.status = b.check(sector, n); b.readOnly {
			a.status = blkIOErr // section 5.2.6.2
		}
		if a.status == blkOK {
			r.Write(int64(sector*sectorSize), int(n))
			if uint64(c.read(b.p.RAM(), blkHeaderSize, r.Data)) < n {
				// A damaged page could not be repaired. The guest is about to stop on this host, and its disk stays
				// unchanged.
				return fmt.Errorf("the data of a write: %w", memory.ErrDamaged)
			}
		}
	case blkFlush:
		r.Op = diskio.Flush
	case blkGetID:
		r.Data = b.serial[:min(a.dataBytes, blkIDSize)]
	case blkDiscard:
		if again == nil {
			a.status = b.parseRanges(r, op)
		} else {
			// The list in guest memory may belong to another discard by now. If this one's ranges are unknown, nothing
			// is discarded, which is allowed because a discard is only a hint.
			r.Ranges = append(r.Ranges, again.discard...)
		}
		if a.status == blkOK {
			r.Op, known.discard = diskio.Discard, slices.Clone(r.Ranges)
		}
	case blkWriteZeroes:
		if a.status = b.parseRanges(r, op); a.status == blkOK {
			r.Op = diskio.Zero
		}
	default:
		a.status = blkUnsupported
	}
	b.taken[i][c.head] = true
	b.inflight = append(b.inflight, known)
	b.Submit(r)
	return nil
}

// check validates a transfer of n bytes at a sector, and returns its status.
func (b *Blk) check(sector, n uint64) uint8 {
	if n%sectorSize != 0 || n > blkRequestMax || sector > b.sectors || n/sectorSize > b.sectors-sector {
		return blkIOErr
	}
	return blkOK
}

// parseRanges reads the ranges of a discard or write-zeroes request (sections 5.2.6 and 5.2.6.2).
func (b *Blk) parseRanges(r *diskio.Request, op uint32) uint8 {
	c := &b.chain
	feature, segs, maxSectors, flags := uint64(blkFeatureWriteZeroes), blkZeroSegs, uint32(blkZeroSectors), uint32(blkUnmap)
	if op == blkDiscard {
		// The Windows driver interprets the limit as a number of logical blocks.
		feature, segs, maxSectors, flags = blkFeatureDiscard, blkDiscardSegs, blkDiscardSectors*(b.logical/sectorSize), 0
	}
	n := c.readable - blkHeaderSize
	switch {
	case b.readOnly:
		return blkIOErr
	case !b.negotiated(feature):
		return blkUnsupported
	case n == 0 || n%blkRangeSize != 0 || n/blkRangeSize > uint64(segs):
		return blkIOErr
	}
	var p [blkDiscardSegs * blkRangeSize]byte
	c.read(b.p.RAM(), blkHeaderSize, p[:n])
	le := binary.LittleEndian
	for e := p[:n]; len(e) > 0; e = e[blkRangeSize:] {
		sector, count, f := le.Uint64(e), le.Uint32(e[8:]), le.Uint32(e[12:])
		if f&^flags != 0 {
			return blkUnsupported
		}
		if count > maxSectors || sector > b.sectors || uint64(count) > b.sectors-sector {
			return blkIOErr
		}
		for count > 0 {
			piece := min(count, blkDiscardSectors)
			r.Ranges = append(r.Ranges, diskio.Range{Offset: int64(sector * sectorSize), N: int64(piece) * sectorSize, Unmap: op == blkDiscard || f&blkUnmap != 0})
			sector, count = sector+uint64(piece), count-piece
		}
	}
	return blkOK
}

// complete presents executed requests to the guest.
func (b *Blk) complete(done []*diskio.Request) {
	if !b.running() {
		return
	}
	var err error
	var finished [diskio.MaxQueues]bool
	for _, r := range done {
		a := r.DeviceData.(*completion)
		finished[a.queue] = true
		if err = b.finish(r, a); err != nil {
			break
		}
	}
	for i, f := range finished {
		if f {
			b.publish(i)
		}
	}
	if err != nil {
		b.needsReset()
	}
}

// refill resumes reading the rings once the Queue is no longer full. The caller holds the device lock.
func (b *Blk) refill() {
	if b.full && !b.Full() {
		b.full = false
		for i := range b.queues {
			b.device.kick(i)
		}
	}
}

// finish writes a request's data, status and used element to guest memory.
func (b *Blk) finish(r *diskio.Request, a *completion) error {
	if b.failed.note(r) || r.Failed {
		a.status = blkIOErr
	}
	n := 0
	if r.Op != diskio.Write && a.status == blkOK {
		n = b.p.RAM().Scatter(a.in, 0, r.Data)
	}
	b.p.RAM().Scatter(a.in, a.dataBytes, []byte{a.status})
	// The used length may count only bytes written contiguously from the start (section 2.7.8.2), so it includes the
	// status byte only if there is no gap before it.
	written := uint32(n)
	if uint64(n) == a.dataBytes {
		written++
	}
	b.taken[a.queue][a.head] = false
	for i := range b.inflight { // usually near the front
		if b.inflight[i].flight == a.flight {
			b.inflight = slices.Delete(b.inflight, i, i+1)
			break
		}
	}
	return b.queues[a.queue].push(a.head, written)
}
