package installplan

import (
	"fmt"
	"slices"
)

const (
	// Array is the RAID 1 device during the installation. The name is free, because the installer assembles no existing array.
	Array     = "/dev/" + arrayName
	arrayName = "md0"
	// mirrorSlackMiB stays unused, so that a slightly smaller disk can replace a failed one.
	mirrorSlackMiB = 128
)

// bootHook updates both EFI partitions. GRUB's package would update only a mounted one.
var bootHook = File{Path: "/etc/apt/apt.conf.d/53pollux-mirror", Text: "DPkg::Post-Invoke { \"/usr/sbin/pollux-mirror update-boot\"; };\n"}

func (a Answers) mirrored() bool { return a[MirrorDisk] != "" }

func checkMirrorDisk(text string, a Answers, m Machine) error {
	second, err := m.disk(text)
	if err != nil {
		return err
	}
	first, _ := m.disk(a[Target]) // its own check reports a failure
	switch {
	case first == second:
		return fmt.Errorf("%s is already the first disk: choose another disk, or none", second.Name)
	case first.WWN != "" && first.WWN == second.WWN && first.Serial == second.Serial:
		return fmt.Errorf("%s and %s are two paths to the same disk: choose another disk, or none", first.Name, second.Name)
	case first.Name != "" && first.SectorBytes != second.SectorBytes: // the array's sector size would change when one of them fails
		return fmt.Errorf("%s has %d-byte sectors and %s has %d-byte sectors: choose disks with the same sector size",
			first.Name, first.SectorBytes, second.Name, second.SectorBytes)
	}
	return nil
}

// mirrorLayout puts the system and state_dir into one partitioned array, so that they can't be assembled from different
// disks. Each disk has its own EFI partition outside it, because firmware may write there. pollux-mirror
// (packaging/appliance/system) relies on this layout.
func mirrorLayout(first, second Disk, id Identity) layout {
	bytes := min(first.Bytes, second.Bytes)
	table := fmt.Sprintf("%ssize=%dMiB, type=raid\n", efiPartition, bytes>>20-efiMiB-mirrorSlackMiB)
	array := Disk{Name: arrayName}
	// Without an ARRAY line, each new initramfs would also list an old array of the same name on another disk.
	conf := File{Path: "/etc/mdadm/mdadm.conf", Text: "MAILADDR root\nARRAY /dev/md/pollux UUID=" + id.Array + "\n"}
	updateBoot := inChroot("pollux-mirror", "update-boot")
	return layout{
		system: array.partition(1), state: array.partition(2),
		create: slices.Concat(first.writeTable(table), second.writeTable(table), []Step{
			run("mkfs.vfat", "-F", "32", first.partition(1)),
			run("mkfs.vfat", "-F", "32", second.partition(1)),
			// An initial resync would copy only free space, for hours. With homehost=any, the image's initramfs assembles the array.
			run("mdadm", "--create", Array, "--run", "--level=1", "--raid-devices=2", "--metadata=1.2", "--bitmap=internal", "--assume-clean",
				"--homehost=any", "--name=pollux", "--uuid="+id.Array, first.partition(2), second.partition(2)),
			run(Settle...),
		}, array.writeTable(partitions(bytes))),
		bootLoader: []Step{{File: &conf}, {File: &bootHook}, updateBoot},
		finish:     []Step{run("sync"), updateBoot}, // now it also marks the EFI partitions as installed
	}
}
