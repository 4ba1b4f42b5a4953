package dataplane

import (
	"errors"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// This compiles only if the firmware disk in the Raft state has the size of the machine's flash.
const _ = uint(raftstate.FirmwareBytes-platform.FlashSize) + uint(platform.FlashSize-raftstate.FirmwareBytes)

// firmwareConfig returns the firmware of a guest whose flash is stored in disk. The flash holds the code with which the
// guest booted as well as its variables, and is replicated: hosts may have different versions of the firmware package,
// and a running guest keeps its own. A cold boot uses this host's version. If this host has none, code that is already
// on the disk suffices. Without either, the host can't run the guest.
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
