package dataplane

import (
	"errors"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// The disk of the Raft state is the flash memory of the machine.
const _ = uint(raftstate.FirmwareBytes-platform.FlashSize) + uint(platform.FlashSize-raftstate.FirmwareBytes)

// firmwareConfig is the firmware of the guest whose flash memory is kept in disk. The code that a guest was
// booted with lies there, beside its variables, and is mirrored: hosts may have different versions of the
// package, and a guest that is running goes on with the one that it has. A cold boot takes this host's. Where
// this host has none, a disk that holds some already will do; without either the host is of no use to the guest.
func firmwareConfig(where ipc.FirmwareImage, disk vmm.BlockFile, secureBoot bool) (*vmm.FirmwareConfig, error) {
	image, err := firmware.ReadImage(where.Code, where.Vars)
	if errors.Is(err, firmware.ErrMissing) && firmware.Holds(disk) {
		image, err = nil, nil
	}
	if err == nil && secureBoot && !firmware.Holds(disk) {
		err = image.CheckSecureBoot()
	}
	if err != nil {
		return nil, err
	}
	return &vmm.FirmwareConfig{File: disk, Image: image, SecureBoot: secureBoot}, nil
}

// biosConfig is firmwareConfig for a guest with a BIOS.
func biosConfig(where ipc.FirmwareImage, disk vmm.BlockFile) (*vmm.FirmwareConfig, error) {
	image, err := firmware.ReadBIOS(where.BIOS, where.VGABIOS)
	if err != nil && !(errors.Is(err, firmware.ErrNoBIOS) && firmware.HoldsBIOS(disk)) {
		return nil, err
	}
	return &vmm.FirmwareConfig{BIOS: true, File: disk, Image: image}, nil
}
