package installplan

import (
	"fmt"
	"slices"
	"strconv"
)

const efiMiB = 512

var efiPartition = fmt.Sprintf("size=%dMiB, type=uefi\n", efiMiB)

// layout is what differs between an installation on one disk and on a mirror.
type layout struct {
	system, state string // block devices
	create        []Step // creates them, and the EFI file systems
	bootLoader    []Step
	finish        []Step // follows roleFile
}

func singleLayout(d Disk, id Identity) layout {
	// Some firmware loses its boot entries, or has no space for another. It then finds the copy at the removable media
	// path.
	grub := inChroot("grub-install", "--target=x86_64-efi", "--uefi-secure-boot", "--force-extra-removable")
	grub.Else = append(slices.Clone(grub.Command), "--no-nvram")
	return layout{
		system: d.partition(2), state: d.partition(3),
		create:     append(d.writeTable(efiPartition+partitions(d.Bytes)), run("mkfs.vfat", "-F", "32", "-i", id.efi(), d.partition(1))),
		bootLoader: []Step{run("mount", "--mkdir", "-t", "vfat", d.partition(1), Root+"/boot/efi"), grub},
	}
}

// partitions returns the sfdisk lines for the system and state_dir partitions. They are separate so that guests cannot
// fill the system's.
func partitions(bytes int64) string {
	return fmt.Sprintf("size=%dGiB, type=linux\ntype=linux\n", min(max(bytes>>30/8, 7), 32))
}

// writeTable replaces the partition table, and wipes old signatures from the new partitions.
func (d Disk) writeTable(table string) []Step {
	return []Step{
		withInput("label: gpt\n"+table, run("sfdisk", "--quiet", "--lock", "--wipe", "always", "--wipe-partitions", "always", "/dev/"+d.Name)),
		run(Settle...),
	}
}

func (d Disk) partition(n int) string {
	if last := d.Name[len(d.Name)-1]; last >= '0' && last <= '9' { // nvme0n1p1
		return "/dev/" + d.Name + "p" + strconv.Itoa(n)
	}
	return "/dev/" + d.Name + strconv.Itoa(n)
}
