package vmm

import (
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

func (m *Machine) hasBIOS() bool { return m.cfg.Firmware != nil && m.cfg.Firmware.BIOS }

// addBIOSConsole returns the file that gives a BIOS its console: the screen, or else the serial port. With both, the
// output of boot loaders that write to the serial port themselves would appear there twice. The caller holds the device
// lock.
func (m *Machine) addBIOSConsole() (_ firmware.File, err error) {
	if !m.cfg.Screen {
		return firmware.SerialConsole(), nil
	}
	d := &m.devices
	if d.text, err = firmware.NewTextMode(m); err != nil {
		return firmware.File{}, err
	}
	d.all = append(d.all, d.text)
	return d.flash.VGABIOS(), nil
}

// addFirmware creates the devices that firmware needs. The caller holds the device lock.
func (m *Machine) addFirmware(host *pci.Host) error {
	d := &m.devices
	disk := m.cfg.fixedDisks()
	w := &diskErrorLog{log: m.log, notify: m.diskFailed}
	flash, err := firmware.NewFlash(m, firmware.FlashConfig{
		File: m.cfg.Firmware.File, Disk: disk,
		// The callback may block. The vCPU does not wait for it, because there is no request to hold.
		Failed: func(op string, offset, bytes int64, err error) {
			go w.failed(DiskError{Disk: disk, Op: op, Offset: offset, Bytes: bytes, Err: err})
		},
	})
	if err != nil {
		return err
	}
	d.flash, d.all = flash, append(d.all, flash)
	slot := uint32(len(m.slots))
	if err := m.vm.SetReadOnlyMemory(slot, platform.FlashBase, flash.Memory()); err != nil {
		return err
	}
	about := firmware.Machine{RAM: m.ram, CPUs: m.cfg.CPUs, FirstSlot: m.cfg.FirstSlot, Identity: m.cfg.Identity, ECAM: host.ECAM, HighWindow: host.HighWindow}
	if about.TPM = m.cfg.Firmware.TPM != nil; about.TPM {
		if err := m.addTPM(disk, w); err != nil {
			return err
		}
	}
	about.PS2 = m.cfg.Screen
	about.BIOS = m.hasBIOS()
	about.SlotNumbers = m.cfg.slotNumbers()
	files := about.Files()
	if about.BIOS || m.cfg.BootDisk != nil || m.cfg.Drive != nil && m.cfg.Drive.SATA {
		files = append(files, firmware.BootOrder(m.bootOrder, about.BIOS))
	}
	if about.BIOS {
		host.ExtendMemory(platform.BIOSPCIMemoryEnd)
		console, err := m.addBIOSConsole()
		if err != nil {
			return err
		}
		files = append(files, console)
	}
	config, err := firmware.NewConfig(m, m.cfg.CPUs, files)
	if err != nil {
		return err
	}
	d.all = append(d.all, config)
	if m.cfg.Screen {
		d.framebuffer.Attach(config)
	}
	return m.debugPort.Map(m, m.log.Named("firmware"))
}
