package diskjobs

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDeviceWarnings(t *testing.T) {
	then := raftstate.Spec{Firmware: raftstate.FirmwareBIOS, Disks: []raftstate.DiskSpec{{Bus: raftstate.BusSATA}, {Bus: raftstate.BusVirtio}}, Nets: []raftstate.NetSpec{{Model: raftstate.NICE1000}, {}}}
	now := raftstate.Spec{Firmware: raftstate.FirmwareUEFI, BootDisk: new(2), Disks: make([]raftstate.DiskSpec, 3), Nets: make([]raftstate.NetSpec, 1)}
	f := Found{Description: &backupstore.Description{Spec: then}, Disks: map[string]uint64{"disk0": 0, "disk1": 0}}
	if got := f.DeviceWarnings(now); len(got) != 1 || !strings.HasSuffix(got[0], "with --firmware bios --boot-disk 0 --disk-bus 0=sata --net-model 0=e1000") {
		t.Error(got)
	}
	if got := f.DeviceWarnings(then); got != nil {
		t.Error(got)
	}
}
