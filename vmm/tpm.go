package vmm

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tpm"
)

// addTPM creates the TPM. Its state follows the flash memory in the same disk, so that the two are always copied, saved
// and restored together. The caller holds the device lock.
func (m *Machine) addTPM(disk int, w *diskErrorLog) error {
	f := m.cfg.Firmware
	t, err := tpm.New(m, tpm.Config{
		Engine: f.TPM.Engine, File: f.File, Disk: disk, Offset: platform.FlashSize, Failed: f.TPM.OnFailure,
		DiskFailed: func(op string, err error) (hold bool) {
			return w.failed(DiskError{Disk: disk, Op: op, Offset: platform.FlashSize, Bytes: tpm.StateBytes, Err: err})
		},
	})
	if err != nil {
		return fmt.Errorf("create the TPM: %w", err)
	}
	m.devices.tpm, m.devices.all = t, append(m.devices.all, t)
	return nil
}

// prepareFirmware prepares the flash memory and the TPM for a cold boot. The caller holds the device lock.
func (m *Machine) prepareFirmware() error {
	f := m.cfg.Firmware
	if f.BIOS {
		return m.devices.flash.PrepareBIOS(f.Image)
	}
	s := firmware.BootOptions{SecureBoot: f.SecureBoot}
	if f.TPM != nil {
		used, err := m.devices.tpm.PowerOn()
		if err != nil {
			return err
		}
		// The firmware measures its own code into the TPM. Installing another host's firmware package would make
		// secrets sealed to that measurement inaccessible.
		s.KeepCode = used && !f.TPM.FollowFirmware
	}
	return m.devices.flash.Prepare(f.Image, s)
}

// copyFirmware is copyDisk for the disk that holds the flash memory and the TPM state. The caller holds the device
// lock.
func (m *Machine) copyFirmware(offset, n int64) error {
	t := m.devices.tpm
	if t == nil || offset+n <= platform.FlashSize {
		return m.devices.flash.CopyRange(offset, n)
	}
	inFlash := max(0, platform.FlashSize-offset)
	if inFlash > 0 {
		if err := m.devices.flash.CopyRange(offset, inFlash); err != nil {
			return err
		}
	}
	return t.CopyRange(offset+inFlash, n-inFlash)
}
