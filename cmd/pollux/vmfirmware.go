package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tpm"
	"github.com/pollux-ha/pollux/vmm/tpm/swtpm"
)

// firmwareOptions holds the firmware flags of "vm run".
type firmwareOptions struct {
	kind, vars, image string
	trust             raftstate.Trust
}

// flashFile is the file that holds a guest's flash memory, locked as long as it is open.
type flashFile struct {
	*os.File
	size int64
	// endTPM stops swtpm and waits for it to exit. It is nil if the guest has no TPM.
	endTPM func()
}

// Size returns the combined size of the flash memory and the TPM state, in bytes.
func (f *flashFile) Size() int64 { return f.size }

// Close also stops the TPM.
func (f *flashFile) Close() error {
	if f.endTPM != nil {
		f.endTPM()
	}
	return f.File.Close()
}

// addTPM gives the VM a TPM whose state is stored in the file.
func (f *flashFile) addTPM(c *vmm.FirmwareConfig, follow bool) error {
	swtpmPath, err := ipc.FindSWTPM("")
	if err != nil {
		return err
	}
	f.size += tpm.StateBytes
	if err := f.Truncate(f.size); err != nil {
		return err
	}
	ours, theirs, err := swtpm.Sockets()
	if err != nil {
		return err
	}
	var serving sync.WaitGroup
	var served error
	serving.Go(func() { served = swtpm.Serve(theirs, swtpmPath, func() error { return nil }) })
	engine, err := swtpm.Open(ours, swtpm.CommandTimeout, func(error) {})
	if err != nil {
		serving.Wait()
		return errors.Join(err, served)
	}
	f.endTPM = func() { engine.Close(); serving.Wait() }
	c.TPM = &vmm.TPMConfig{Engine: engine, FollowFirmware: follow, OnFailure: func(err error) { fmt.Fprintf(os.Stderr, "pollux: %v\r\n", err) }}
	return nil
}

// openFirmware reads the firmware and opens the file of its variables.
func (o vmOptions) openFirmware(config *vmm.Config) (*flashFile, error) {
	bios, read, files := o.firmware.kind == raftstate.FirmwareBIOS, firmware.ReadImage, "CODE.fd,VARS.fd"
	if bios {
		read, files = firmware.ReadBIOS, "BIOS.bin,VGABIOS.bin"
	}
	switch {
	case o.firmware.kind != raftstate.FirmwareUEFI && !bios:
		return nil, usagef("--firmware %s: expected uefi or bios", o.firmware.kind)
	case bios && o.firmware.trust != raftstate.Trust{}:
		return nil, usagef("--secure-boot and --tpm require --firmware uefi")
	case o.kernel != "" || o.initrd != "" || o.cmdline != "":
		return nil, usagef("--kernel, --initrd and --cmdline cannot be combined with --firmware, which boots from the disk")
	}
	code, vars, two := strings.Cut(o.firmware.image, ",")
	if o.firmware.image != "" && (!two || code == "" || vars == "") {
		return nil, usagef("--firmware-image %s: expected %s", o.firmware.image, files)
	}
	image, err := read(code, vars)
	if err != nil {
		return nil, err
	}
	f, err := openFlash(o.firmware.vars)
	if err != nil {
		return nil, fmt.Errorf("firmware variables: %w", err)
	}
	config.Firmware = &vmm.FirmwareConfig{BIOS: bios, File: f, Image: image, SecureBoot: o.firmware.trust.SecureBoot}
	if t := o.firmware.trust; t.TPM {
		if err := f.addTPM(config.Firmware, t.FollowFirmware); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

// openFlash opens a flash memory file, and creates it if it is missing. A file with only the variables, as other
// hypervisors keep it, is grown to hold the firmware as well. If path is empty, the file is an anonymous memfd.
func openFlash(path string) (*flashFile, error) {
	var f *os.File
	var err error
	if path == "" {
		fd, err := unix.MemfdCreate("pollux-firmware", unix.MFD_CLOEXEC)
		if err != nil {
			return nil, fmt.Errorf("create an in-memory file: %w", err)
		}
		f = os.NewFile(uintptr(fd), "firmware")
	} else if f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if err := growFlash(f); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", f.Name(), err), f.Close())
	}
	return &flashFile{File: f, size: platform.FlashSize}, nil
}

func growFlash(f *os.File) error {
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == unix.EWOULDBLOCK {
		return errors.New("in use by another guest or program, which holds its lock")
	} else if err != nil {
		return fmt.Errorf("lock it: %w", err)
	}
	st, err := f.Stat()
	if err != nil {
		return err
	}
	switch st.Size() {
	case platform.FlashSize, platform.FlashSize + tpm.StateBytes:
		return nil
	case 0, firmware.VarsSize:
		return f.Truncate(platform.FlashSize)
	}
	return fmt.Errorf("%d bytes: expected %d for a variable store or %d for a full flash image", st.Size(), firmware.VarsSize, platform.FlashSize)
}
