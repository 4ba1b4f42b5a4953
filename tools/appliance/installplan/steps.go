package installplan

import (
	"slices"
	"strings"
)

const (
	// Source is the medium's copy of the system to install (packaging/appliance/medium/boot.sh).
	Source = "/run/medium/system"
	// Root is where the target disk is mounted during the installation.
	Root     = "/target"
	stateDir = "/var/lib/pollux"
	// roleFile holds the machine's role for `pollux setup`. Its presence shows the medium's boot menu that a system is
	// installed.
	roleFile = "/etc/pollux/appliance"
)

// Settle is the command that waits until all devices have their drivers and names. That is slow on machines with many
// devices.
var Settle = []string{"udevadm", "settle", "--timeout=600"}

// Identity holds the random UUIDs that must be unique to a machine.
type Identity struct{ Machine, EFI, System, State, LUKS, Array string }

// efi returns the part of the EFI UUID that fits in a FAT volume ID.
func (id Identity) efi() string { return strings.ToUpper(id.EFI[:8]) }

// Plan is the list of steps of an installation.
type Plan struct {
	Disks []Disk // the only disks that are written
	Steps []Step
}

// Step runs a command, or writes a file below Root.
type Step struct {
	Title   string // also applies to the following steps that have none
	Command []string
	Input   string
	// Else is run if Command fails.
	Else []string
	File *File
}

func run(argv ...string) Step             { return Step{Command: argv} }
func inChroot(argv ...string) Step        { return run(append([]string{"chroot", Root}, argv...)...) }
func withInput(input string, s Step) Step { s.Input = input; return s }

// DiskNames returns the kernel names of the disks that are erased.
func (p *Plan) DiskNames() (all []string) {
	for _, d := range p.Disks {
		all = append(all, d.Name)
	}
	return all
}

// ConfirmedBy reports whether a typed line names exactly the disks that are erased.
func (p *Plan) ConfirmedBy(line string) bool { return slices.Equal(splitList(line), p.DiskNames()) }

// New plans the installation. The answers must have been validated.
func New(a Answers, m Machine, id Identity) (*Plan, error) {
	d, err := m.disk(a[Target])
	if err != nil {
		return nil, err
	}
	p, l := &Plan{Disks: []Disk{d}}, singleLayout(d, id)
	if a.mirrored() {
		second, err := m.disk(a[MirrorDisk])
		if err != nil {
			return nil, err
		}
		p.Disks, l = append(p.Disks, second), mirrorLayout(d, second, id)
	}
	add := func(title string, steps ...Step) {
		steps[0].Title = title
		p.Steps = append(p.Steps, steps...)
	}
	add("Partitioning", l.create...)
	add("Creating file systems",
		run("mkfs.ext4", "-q", "-F", "-L", "system", "-U", id.System, l.system),
		run("mount", "--mkdir", "-t", "ext4", l.system, Root))
	add("Preparing "+stateDir, formatState(a, id, l.state)...)
	add("Copying the system",
		run("cp", "--archive", Source+"/.", Root),
		run("chattr", "+i", Root+stateDir)) // not even root can write there while it is unmounted
	var written []Step
	for _, f := range files(a, m, id) {
		written = append(written, Step{File: &f})
	}
	add("Writing the configuration", written...)
	logins := []Step{
		run("mount", "--bind", "/dev", Root+"/dev"),
		run("mount", "-t", "proc", "proc", Root+"/proc"),
		run("mount", "-t", "sysfs", "sysfs", Root+"/sys"),
		inChroot("ssh-keygen", "-A"),
	}
	if a[Password] != "" {
		logins = append(logins, withInput("root:"+a[Password]+"\n", inChroot("chpasswd")))
	} else if a[PasswordHash] != "" {
		logins = append(logins, withInput("root:"+a[PasswordHash]+"\n", inChroot("chpasswd", "--encrypted")))
	}
	add("Generating keys", logins...)
	efivars := Step{Command: []string{"mount", "-t", "efivarfs", "efivarfs", Root + "/sys/firmware/efi/efivars"}, Else: []string{"true"}}
	add("Installing the boot loader", slices.Concat([]Step{efivars}, l.bootLoader, []Step{
		run(Settle...), // without its by-uuid link, GRUB would identify the root by its kernel name
		inChroot("update-grub"),
	})...)
	add("Finishing",
		run("sync"), // the role file marks the system as complete, so it goes last
		Step{File: &File{Path: roleFile, Text: a[Role] + "\n"}})
	p.Steps = slices.Concat(p.Steps, l.finish, []Step{run("umount", "--recursive", Root)})
	return p, nil
}
