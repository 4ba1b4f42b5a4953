// Package linux inspects an imported Linux with guestfish, and converts it with virt-v2v. Both run in a sandbox, on
// copy-on-write overlays of the disks (sandbox.Draft).
package linux

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/sandbox"
)

// MaxChanged limits the bytes that a conversion may write to one disk. They are held in memory.
const MaxChanged = 2 << 30

const (
	inspectTime, convertTime = 20 * time.Minute, 4 * time.Hour // relabelling for SELinux reads every inode
	inspector, converter     = "guestfish", "virt-v2v-in-place"
)

// Disk is a disk of the guest. Disks are passed in the guest's order.
type Disk struct {
	*sandbox.Draft
	SectorBytes uint32
}

// System is the result of an inspection.
type System struct {
	Kernel string
	// Boot lists the relevant drivers in the kernel or its initramfs, and Installed all that are installed.
	Boot, Installed []string
	// Names are the kinds of device names by which it mounts file systems: "sd", "vd", or "hardware" for those that no
	// bus here preserves.
	Names []string
	// LVMDevices is true if LVM accepts only disks with their former IDs.
	LVMDevices bool

	linux16 bool // the UEFI GRUB configuration uses linux16
}

// ModernVirtio reports whether the kernel supports virtio 1.0, which came with Linux 4.0 and RHEL 7.2.
func (s *System) ModernVirtio() bool {
	var major, minor, patch, build int
	_, _ = fmt.Sscanf(s.Kernel, "%d.%d.%d-%d", &major, &minor, &patch, &build) // missing parts stay 0
	return major >= 4 || minor == 10 && build >= 327 && strings.Contains(s.Kernel, ".el7")
}

// CheckInspector returns an error that names the package to install if Inspect lacks its tool.
func CheckInspector() error {
	if _, err := sandbox.Find(inspector); err != nil {
		return fmt.Errorf("%w (apt-get install guestfish)", err)
	}
	return nil
}

// CheckConverter returns an error that names the packages to install if Convert lacks a tool.
func CheckConverter() error {
	for _, tool := range []string{converter, "nbdkit", inspector} {
		if _, err := sandbox.Find(tool); err != nil {
			return fmt.Errorf("%w (apt-get install virt-v2v nbdkit guestfish)", err)
		}
	}
	return nil
}

//go:embed inspect.sh
var inspectScript string

// Inspect examines the Linux system on the disks. It leaves the drafts unchanged.
func Inspect(ctx context.Context, disks []Disk) (*System, error) {
	if err := CheckInspector(); err != nil {
		return nil, err
	}
	box, err := sandbox.OpenForGuestfs(ctx)
	if err != nil {
		return nil, err
	}
	defer box.Close()
	args := []string{"--rw", "--inspector", "--no-sync", "--format=raw"}
	for _, d := range disks {
		path, _ := box.Show(sandbox.NewDraft(d, d.Size(), sandbox.Limits{Changed: MaxChanged})) // for journals and temporary files
		args = append(args, fmt.Sprint("--blocksize=", d.SectorBytes), "--add", path)
	}
	out, err := box.RunGuestfs(ctx, inspectTime, inspector, append(args, "--", "sh", inspectScript)...)
	if err != nil {
		return nil, err
	}
	return parse(string(out))
}

var kernelVersion = regexp.MustCompile(`^\d[\w.+-]{0,99}$`)

func parse(findings string) (*System, error) {
	values := map[string][]string{}
	for word := range strings.FieldsSeq(findings) {
		key, value, _ := strings.Cut(word, "=")
		values[key] = append(values[key], value)
	}
	kernel := strings.Join(values["kernel"], " ")
	if !kernelVersion.MatchString(kernel) {
		return nil, errors.New("no kernel found")
	}
	return &System{
		Kernel: kernel, Boot: values["boot"], Installed: values["installed"], Names: values["names"],
		LVMDevices: values["lvm-devices"] != nil, linux16: values["linux16"] != nil,
	}, nil
}

// Convert runs virt-v2v to adapt the system in the drafts to virtio, and inspects the result.
func Convert(ctx context.Context, disks []Disk, uefi bool) (*System, error) {
	box, err := sandbox.OpenForGuestfs(ctx)
	if err != nil {
		return nil, err
	}
	defer box.Close()
	if err := box.AddProc(); err != nil { // libguestfs downloads files to /dev/fd
		return nil, err
	}
	firmware := "bios"
	if uefi {
		firmware = "efi"
	}
	description := fmt.Appendf(nil, `<domain type="kvm"><name>guest</name><os firmware=%q><type>hvm</type></os><devices>`, firmware)
	for i, d := range disks {
		if d.SectorBytes != 512 {
			return nil, fmt.Errorf("disk %d has sectors of %d bytes, which virt-v2v does not support", i, d.SectorBytes)
		}
		path, _ := box.Show(d.Draft)
		description = fmt.Appendf(description, `<disk type="file" device="disk"><driver type="raw"/><source file=%q/><target dev="sd%c" bus="scsi"/></disk>`, path, 'a'+i)
	}
	description = append(description, "</devices></domain>"...)
	path, _ := box.Show(sandbox.NewDraft(bytes.NewReader(description), int64(len(description)), sandbox.Limits{}))
	if _, err := box.RunGuestfs(ctx, convertTime, converter, "--quiet", "--root", "first", "-i", "libvirtxml", path); err != nil {
		return nil, explain(err, uefi)
	}
	s, err := Inspect(ctx, disks)
	if err == nil && uefi && s.linux16 {
		return nil, errors.New("virt-v2v has written a GRUB configuration for a BIOS: use UUIDs in the source VM's /etc/fstab, and import again")
	}
	return s, err
}

// explain reduces a failure of virt-v2v to its own message, which follows the warnings of its libraries.
func explain(err error, uefi bool) error {
	var f *sandbox.Failure
	if !errors.As(err, &f) {
		return err
	}
	if uefi && strings.Contains(f.Stderr, "no bootloader detected") {
		return errors.New("virt-v2v needs a grub.cfg under /boot/efi/EFI: install the signed GRUB in the source VM (Debian: grub-efi-amd64-signed), and import again")
	}
	if _, message, ok := strings.Cut(f.Stderr, converter+": error: "); ok {
		f.Stderr, _, _ = strings.Cut(message, "If reporting bugs")
	}
	return f
}
