package virtio

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Drive is a virtio disk whose medium can be changed at any time. An empty drive has no sectors. The guest sees a
// change as a configuration change (section 5.2.5), and requests for the previous medium fail.
//
// A drive's state identifies the medium that the guest knows. On a host with another medium, or none, the guest is
// notified of a change when the drive is activated.
type Drive struct{ *Blk }

// driveState is the additional state of a Blk that is a drive.
type driveState struct {
	medium *diskio.Medium  // nil: none
	known  diskio.MediumID // the medium as the guest knows it; b.sectors and in-flight requests refer to it
}

// NewDrive creates a drive, which is empty if medium is nil, and attaches it to the bus. It starts suspended. failed is
// called for each failed access, like diskio.Config.Failed; the guest gets the error too. The caller holds the device
// lock.
func NewDrive(p platform.Platform, h *pci.Host, serial string, medium *diskio.Medium, failed func(diskio.Error)) (*Drive, error) {
	b := &Blk{drive: &driveState{medium: medium, known: medium.ID()}}
	c := diskio.ForDrive(medium, failed)
	c.Serial = serial
	if err := b.init(p, h, c); err != nil {
		return nil, err
	}
	return &Drive{b}, nil
}

// SetMedium replaces the medium, or ejects it if m is nil. drive must be 0. Once it returns, no new read of the
// previous medium starts, but one may still be in progress. The caller holds the device lock.
func (d *Drive) SetMedium(drive int, m *diskio.Medium) error {
	if drive != 0 {
		return fmt.Errorf("the guest has no drive %d", drive)
	}
	d.drive.medium = m
	if !d.active {
		return nil // Activate applies it
	}
	d.Suspend()
	return d.Activate()
}

// switchMedium makes the disk read from the current medium, and notifies the guest if it knows a different one. The
// disk must be active, with no I/O outstanding.
func (b *Blk) switchMedium() {
	b.Use(b.drive.medium)
	if b.drive.medium.ID() == b.drive.known {
		return
	}
	b.fail()
	b.drive.known = b.drive.medium.ID()
	b.sectors = uint64(b.Size()) / sectorSize
	b.configChanged()
}

// fail ends all requests in flight with an error.
func (b *Blk) fail() {
	flights := slices.Clone(b.inflight)
	b.forget()
	if !b.running() {
		return
	}
	for _, f := range flights {
		q := &b.queues[f.queue]
		err := q.parse(&b.chain, f.head)
		if err == nil && b.chain.writable == 0 {
			err = errRing
		}
		if err == nil {
			dataBytes, n := b.chain.writable-1, uint32(0)
			b.p.RAM().Scatter(b.chain.in, dataBytes, []byte{blkIOErr})
			if dataBytes == 0 {
				n = 1 // see finish
			}
			err = q.push(f.head, n)
		}
		if err != nil { // the guest has changed the chain since
			b.needsReset()
			return
		}
	}
	for i := range b.queues {
		if b.queues[i].enabled {
			b.publish(i)
		}
	}
}
