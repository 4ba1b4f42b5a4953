package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// Source is where the medium has the system that is copied (packaging/appliance/medium/boot.sh).
	Source = "/run/medium/system"
	// Root is where the disk is mounted meanwhile.
	Root     = "/target"
	stateDir = "/var/lib/pollux"
	// roleFile tells `pollux setup` what the machine is, and the medium's menu that there is a system to start.
	roleFile = "/etc/pollux/appliance"
)

// Settle is the command that waits until all devices have their drivers and names. Machines with many take long.
var Settle = []string{"udevadm", "settle", "--timeout=600"}

// Identity is what no two machines may share: random UUIDs.
type Identity struct{ Machine, EFI, System, State, LUKS string }

// efi is as much of its UUID as FAT has room for.
func (id Identity) efi() string { return strings.ToUpper(id.EFI[:8]) }

// Plan is an installation.
type Plan struct {
	Disk  Disk // the only one that is written to
	Steps []Step
}

// Step runs a command, or writes a file below Root.
type Step struct {
	Title   string // of this step and those after it that have none
	Command []string
	Input   string
	// Else is run where Command fails.
	Else []string
	File *File
}

// New plans the installation for answers that were checked.
func New(a Answers, m Machine, id Identity) (*Plan, error) {
	d, err := m.disk(a[Target])
	if err != nil {
		return nil, err
	}
	run := func(words ...string) Step { return Step{Command: words} }
	inside := func(words ...string) Step { return run(append([]string{"chroot", Root}, words...)...) }
	given := func(input string, s Step) Step { s.Input = input; return s }
	p := &Plan{Disk: d}
	add := func(title string, steps ...Step) {
		steps[0].Title = title
		p.Steps = append(p.Steps, steps...)
	}
	efi, system, state := d.partition(1), d.partition(2), d.partition(3)

	add("Creating file systems",
		given(partitions(d.Bytes), run("sfdisk", "--quiet", "--lock", "--wipe", "always", "--wipe-partitions", "always", "/dev/"+d.Name)),
		run(Settle...),
		run("mkfs.vfat", "-F", "32", "-i", id.efi(), efi),
		run("mkfs.ext4", "-q", "-F", "-L", "system", "-U", id.System, system),
		run("mount", "--mkdir", "-t", "ext4", system, Root))
	add("Preparing "+stateDir, formatState(a, id, state)...)
	add("Copying the system",
		run("cp", "--archive", Source+"/.", Root),
		run("chattr", "+i", Root+stateDir)) // not even root can write there while it is not mounted
	var written []Step
	for _, f := range files(a, m, id) {
		written = append(written, Step{File: &f})
	}
	add("Writing the configuration", written...)
	logins := []Step{
		run("mount", "--mkdir", "-t", "vfat", efi, Root+"/boot/efi"),
		run("mount", "--bind", "/dev", Root+"/dev"),
		run("mount", "-t", "proc", "proc", Root+"/proc"),
		run("mount", "-t", "sysfs", "sysfs", Root+"/sys"),
		inside("ssh-keygen", "-A"),
	}
	if a[Password] != "" {
		logins = append(logins, given("root:"+a[Password]+"\n", inside("chpasswd")))
	} else if a[PasswordHash] != "" {
		logins = append(logins, given("root:"+a[PasswordHash]+"\n", inside("chpasswd", "--encrypted")))
	}
	add("Generating keys", logins...)
	// Some firmware forgets its boot entries, or has no room for one more. It finds the copy in the place for removable media.
	grub := inside("grub-install", "--target=x86_64-efi", "--uefi-secure-boot", "--force-extra-removable").Command
	add("Installing the boot loader",
		Step{Command: []string{"mount", "-t", "efivarfs", "efivarfs", Root + "/sys/firmware/efi/efivars"}, Else: []string{"true"}},
		Step{Command: grub, Else: append(slices.Clone(grub), "--no-nvram")},
		run(Settle...), // without the link of its UUID, GRUB would name the root by the kernel's name
		inside("update-grub"))
	add("Finishing",
		run("sync"), // whoever finds the last file takes the system for complete
		Step{File: &File{Path: roleFile, Text: a[Role] + "\n"}},
		run("umount", "--recursive", Root))
	return p, nil
}

// partitions is the table, for sfdisk. Guests that fill their partition leave the system its room.
func partitions(bytes int64) string {
	system := min(max(bytes>>30/8, 7), 32)
	return fmt.Sprintf("label: gpt\nsize=512MiB, type=uefi\nsize=%dGiB, type=linux\ntype=linux\n", system)
}

func (d Disk) partition(n int) string {
	if last := d.Name[len(d.Name)-1]; last >= '0' && last <= '9' { // nvme0n1p1
		return "/dev/" + d.Name + "p" + strconv.Itoa(n)
	}
	return "/dev/" + d.Name + strconv.Itoa(n)
}
