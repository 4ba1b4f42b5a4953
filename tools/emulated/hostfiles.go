package emulated

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// Debian packages.
const (
	packageQEMU = "qemu-system-x86"
	// A machine with a boot loader may boot a newly installed kernel next time, so it gets the one with all drivers. A
	// machine without any kernel is a container or similar.
	packageKernel      = "linux-image-amd64"
	packageSmallKernel = "linux-image-cloud-amd64"
)

// modules lists the kernel modules that Pollux needs in an emulated host, apart from hardware drivers.
var modules = []string{"tun", "bridge", "veth", "sch_ingress", "cls_u32", "act_mirred"}

// HostFiles holds the locally installed files from which an emulated host is built.
type HostFiles struct {
	QEMU    emulator.QEMU
	Kernel  *Kernel
	Modules []string
	Files   map[string]string // local binaries and their libraries, in the form of Host.Files
}

// Find locates the files for an emulated host. binaries maps the names of additional binaries to their Debian packages.
// The error lists everything that is missing, and the command that installs it.
func Find(ctx context.Context, binaries map[string]string) (*HostFiles, error) {
	p := &HostFiles{Files: make(map[string]string)}
	var lacks []missing
	if path, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		lacks = append(lacks, missing{fmt.Sprintf("QEMU %d or later", emulator.MinQEMUVersion), packageQEMU})
	} else {
		p.QEMU.Binary = path
		version, err := p.QEMU.Major(ctx)
		if err != nil {
			return nil, err
		}
		if version < emulator.MinQEMUVersion {
			lacks = append(lacks, missing{fmt.Sprintf("QEMU %d or later (the installed version %d has an emulation bug)", emulator.MinQEMUVersion, version), packageQEMU})
		}
	}
	p.Modules = append(p.QEMU.Drivers(emulator.Spec{}), modules...)
	kernel, pkg := installedKernel("/", p.Modules)
	if kernel == nil {
		lacks = append(lacks, missing{"a Linux kernel in /boot", pkg})
	} else if unix.Access(kernel.Image, unix.R_OK) != nil {
		return nil, fmt.Errorf("an emulated host needs the local kernel, and only root can read %s: run the demo as root", kernel.Image)
	}
	p.Kernel = kernel
	for _, name := range sorted(binaries) {
		path, err := exec.LookPath(name)
		if err != nil {
			lacks = append(lacks, missing{name, binaries[name]})
			continue
		}
		libraries, err := Libraries(ctx, "ldd", path)
		if err != nil {
			return nil, err
		}
		p.Files["/usr/bin/"+name] = path
		for _, l := range libraries {
			p.Files[l] = l
		}
	}
	if len(lacks) > 0 {
		return nil, thisSystem(ctx).advise(lacks)
	}
	return p, nil
}

// installedKernel returns a kernel that has these modules: the running one, or else the newest. If there is none, it
// returns the package to install.
func installedKernel(tree string, modules []string) (_ *Kernel, pkg string) {
	images, _ := filepath.Glob(filepath.Join(tree, "boot/vmlinuz-*")) // the pattern is valid
	var releases []string
	for _, i := range images {
		releases = append(releases, strings.TrimPrefix(filepath.Base(i), "vmlinuz-"))
	}
	running := ""
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		running = unix.ByteSliceToString(name.Release[:])
	}
	slices.SortFunc(releases, func(a, b string) int {
		switch running {
		case a:
			return -1
		case b:
			return 1
		}
		return slices.Compare(numbers(b), numbers(a))
	})
	for _, r := range releases {
		k, err := OpenKernel(tree, r)
		if err != nil {
			continue
		}
		if _, err := k.Modules(modules...); err == nil {
			return k, ""
		}
	}
	if len(releases) == 0 {
		return nil, packageSmallKernel
	}
	return nil, packageKernel
}

// numbers returns the numbers in a kernel release, such as 6, 12, 95.
func numbers(release string) (all []int) {
	for _, field := range strings.FieldsFunc(release, func(r rune) bool { return r < '0' || r > '9' }) {
		n, _ := strconv.Atoi(field) // only digits
		all = append(all, n)
	}
	return all
}
