package vmm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/ahci"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/virtio"
)

// Medium is an image for the guest's drive.
type Medium = diskio.Medium

// OpenMedium returns a medium backed by f, a CD or DVD image or a device that holds one. f must stay open while the
// medium is in use.
func OpenMedium(f *os.File) (*Medium, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("find the size of %s: %w", f.Name(), err)
	}
	m, err := diskio.NewMedium(f, size)
	if err != nil {
		return nil, fmt.Errorf("%s can't be put into a guest's drive: %w", f.Name(), err)
	}
	return m, nil
}

// driveSerial is a virtio drive's serial number: Linux calls it /dev/disk/by-id/virtio-cdrom.
const driveSerial = "cdrom"

// SATADrives is how many drives a machine with DriveConfig.SATA has.
const SATADrives = ahci.Drives

// drives is the device that provides the guest's drives.
type drives interface {
	Slot() int
	Drain()
	SetMedium(drive int, m *Medium) error
}

// addDrive creates the guest's drives. They are the last device, so that firmware tries the guest's own disks first.
// The caller holds the device lock.
func (m *Machine) addDrive(host *pci.Host) error {
	w := &diskErrorLog{log: m.log.With(zap.Bool("drive", true))} // only logged: a bad medium is no reason to leave the host
	c, failed := m.cfg.Drive, func(e DiskError) { w.failed(e) }
	var d drives
	var err error
	if c.SATA {
		d, err = ahci.New(m, host, c.Media, failed)
	} else {
		d, err = virtio.NewDrive(m, host, driveSerial, c.Media[0], failed)
	}
	if err != nil {
		return fmt.Errorf("create the drive: %w", err)
	}
	m.devices.drives, m.devices.all = d, append(m.devices.all, d)
	return nil
}

// bootOrder returns the PCI slots that firmware tries to boot from: the disks, then the drives. By default it would try
// removable media first, and start an installer again on every boot. Hot-plug slots are listed whatever they hold, so
// that the list is the same on both hosts.
func (m *Machine) bootOrder() (slots []int) {
	for _, d := range m.devices.disks.all()[:m.cfg.fixedDisks()] {
		slots = append(slots, d.Slot())
	}
	for slot := m.cfg.FirstSlot; slot != 0 && slot <= platform.LastSlot; slot++ {
		slots = append(slots, slot)
	}
	if m.cfg.BootDisk != nil {
		if d, ok := m.devices.disks.at(*m.cfg.BootDisk); ok {
			slots = slices.Insert(slices.DeleteFunc(slots, func(slot int) bool { return slot == d.Slot() }), 0, d.Slot())
		}
	}
	if m.devices.drives == nil {
		return slots
	}
	return append(slots, m.devices.drives.Slot())
}

// SetMedium changes the medium in a drive, or ejects it if medium is nil, and notifies a running guest. It may be
// called at any time from any goroutine. The previous medium's file may be closed once it returns.
func (m *Machine) SetMedium(drive int, medium *Medium) error {
	m.Lock()
	defer m.Unlock()
	if m.devices.drives == nil {
		return errors.New("the guest has no drive")
	}
	return m.devices.drives.SetMedium(drive, medium)
}
