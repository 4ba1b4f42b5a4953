package restores

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestDeviceWarnings(t *testing.T) {
	then := pact.Spec{Firmware: pact.FirmwareBIOS, Disks: []pact.DiskSpec{{Bus: pact.BusSATA}, {Bus: pact.BusVirtio}}, Nets: []pact.NetSpec{{Model: pact.NICE1000}, {}}}
	now := pact.Spec{Firmware: pact.FirmwareUEFI, BootDisk: new(2), Disks: make([]pact.DiskSpec, 3), Nets: make([]pact.NetSpec, 1)}
	f := Found{Description: &backups.Description{Spec: then}, Disks: map[string]uint64{"disk0": 0, "disk1": 0}}
	if got := f.DeviceWarnings(now); len(got) != 1 || !strings.HasSuffix(got[0], "with --firmware bios --boot-disk 0 --disk-bus 0=sata --net-model 0=e1000") {
		t.Error(got)
	}
	if got := f.DeviceWarnings(then); got != nil {
		t.Error(got)
	}
}
