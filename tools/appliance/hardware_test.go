package appliance

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestFirmwareRAIDMembersAreRefused(t *testing.T) {
	for fstype, refused := range map[string]bool{
		"isw_raid_member": true, "ddf_raid_member": true, "promise_fasttrack_raid_member": true, "lsi_mega_raid_member": true,
		"linux_raid_member": false, "LVM2_member": false, "": false,
	} {
		all, err := parseDevices(fmt.Appendf(nil, `{"blockdevices": [{"name": "sda", "type": "disk", "size": 480000000000, "fstype": %q}]}`, fstype))
		if err != nil {
			t.Fatal(err)
		}
		if why := disks(all)[0].Unfit(); strings.Contains(why, "firmware RAID") != refused || (why != "") != refused {
			t.Errorf("a disk with %q: %q", fstype, why)
		}
	}
}

// No other package of the image depends on these.
func TestImagePackages(t *testing.T) {
	list, err := os.ReadFile("../../packaging/appliance/packages")
	if err != nil {
		t.Fatal(err)
	}
	var has []string
	for line := range strings.Lines(string(list)) {
		line, _, _ = strings.Cut(line, "#")
		has = append(has, strings.Fields(line)...)
	}
	for use, packages := range map[string]string{
		"NICs of servers":  "firmware-intel-misc firmware-misc-nonfree firmware-bnx2x firmware-qlogic",
		"driver injection": "ntfs-3g libwin-hivex-perl mtools xorriso",
		"software mirror":  "mdadm efibootmgr",
		"guests":           "ovmf seabios swtpm qemu-utils",
	} {
		for p := range strings.FieldsSeq(packages) {
			if !slices.Contains(has, p) {
				t.Errorf("the image lacks %s, for %s", p, use)
			}
		}
	}
}
