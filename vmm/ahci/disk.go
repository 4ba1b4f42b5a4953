package ahci

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Disk is a controller with one port and a hard disk. Like a virtio or NVMe disk it takes one PCI slot, so changing a
// disk's bus moves no other device.
type Disk struct {
	*Controller
	*diskio.Queue
}

// disk is the device on a Disk's port.
type disk struct {
	diskState
	config diskio.Config
	queued [slots]command // by tag
}

// diskState is what a checkpoint holds. Commands in flight stay in guest memory until they complete, and Activate reads
// them again.
type diskState struct {
	// sectors is fixed by the first command after power-on. Linux disables an ATA disk whose size has changed when it
	// revalidates it.
	sectors      uint64
	active       uint32 // PxSACT
	accepted     uint32 // the queued commands in flight
	writeThrough bool
	multiple     uint8    // sectors per block of READ MULTIPLE
	transferMode uint8    // as in SET FEATURES
	errorLog     [14]byte // the start of the NCQ command error log
}

// NewDisk creates a suspended disk and attaches it to the bus.
func NewDisk(p platform.Platform, h *pci.Host, config diskio.Config) (*Disk, error) {
	config, err := config.Checked()
	if err != nil {
		return nil, err
	}
	c := &Controller{p: p, id: fmt.Sprintf("sata%d", config.Index), ports: make([]port, 1)}
	port := &c.ports[0]
	port.c, port.disk = c, &disk{config: config}
	port.queue = diskio.NewQueue(p, config, diskio.Device{Finish: port.finishPieces, Refill: func() {}})
	port.powerOn()
	if err := c.attach(h, config.Slot); err != nil {
		return nil, err
	}
	return &Disk{c, port.queue}, nil
}

// Drain drains the diskio.Queue.
func (d *Disk) Drain() { d.Queue.Drain() }

// Grow does nothing, because ATA cannot announce a new size. The guest sees it after its next reset.
func (d *Disk) Grow() {}

// Close leaves the file open. Call Drain first.
func (d *Disk) Close() error {
	d.active = false
	return nil
}

func (d *disk) fileSectors() uint64 {
	return uint64(d.config.File.Size()) / uint64(d.config.LogicalBlock)
}

func (s *diskState) save(b []byte) []byte {
	b = le.AppendUint32(le.AppendUint32(le.AppendUint64(b, s.sectors), s.active), s.accepted)
	b = append(codec.AppendBool(b, s.writeThrough), s.multiple, s.transferMode)
	return append(b, s.errorLog[:]...)
}

func (d *disk) load(r *codec.Reader) (s diskState) {
	s.sectors, s.active, s.accepted = r.U64(), r.U32(), r.U32()
	s.writeThrough, s.multiple, s.transferMode = r.Bool(), r.U8(), r.U8()
	r.ReadInto(s.errorLog[:])
	if has := d.fileSectors(); s.sectors > has {
		r.Failf("disk of %d sectors, this one has %d", s.sectors, has)
	}
	return s
}
