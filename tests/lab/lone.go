package lab

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/control"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// loneMemoryMiB is a lone host's. The emulator takes what is used of it. Files are in memory too, and may fill half of it.
const loneMemoryMiB = 3072

// Lone switches on a host that is alone, without networks and disk, with these files in it (path there: file of this
// machine), and hands it to use. The host ends when use returns. It needs no root. If use fails other than by a
// command's exit code, logf gets the host's console.
func Lone(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files}, emulator.Spec{}, logf, use)
}

// LoneForFirmware is Lone for guests that boot through UEFI firmware.
func LoneForFirmware(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files, CalmKVM: true}, emulator.Spec{Batch: true}, logf, use)
}

// LoneWith is Lone with modules for the host's kernel besides those that Pollux needs.
func LoneWith(ctx context.Context, modules []string, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files, Modules: modules}, emulator.Spec{Batch: true}, logf, use)
}

// LoneCounted is Lone with a clock that counts instructions (emulator.Spec), to measure with, and a kernel that can make a line longer.
func LoneCounted(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files, Modules: []string{"sch_netem"}}, emulator.Spec{Counted: true}, logf, use)
}

// LoneBatch is Lone with emulator.Spec.Counted and Batch, for tests that must not time out on a slow machine.
// It has memory for the journals of a whole cluster.
func LoneBatch(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files}, emulator.Spec{Counted: true, Batch: true, MemoryMiB: 2 * loneMemoryMiB}, logf, use)
}

// LoneSlow is LoneBatch with 4 ns for each instruction, for tests with long timeouts. While they wait, a busy guest costs a quarter as much.
func LoneSlow(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	host := artifacts.Host{Files: files, Modules: []string{"fuse", "nf_tables", "nft_numgen", "loop", "xfs"}} // for tests/e2e
	return lone(ctx, host, emulator.Spec{Counted: true, Batch: true, Shift: 2, MemoryMiB: 2 * loneMemoryMiB}, logf, use)
}

// LoneCountedWith is LoneCounted with so much memory, and a raw disk that is only read: /dev/vda.
func LoneCountedWith(ctx context.Context, memoryMiB int, disk string, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	return lone(ctx, artifacts.Host{Files: files, Setup: control.Setup{Disks: []control.Disk{{Serial: "read"}}}}, emulator.Spec{
		Counted: true, MemoryMiB: memoryMiB, Disks: []emulator.Disk{{File: disk, Format: "raw", Serial: "read", ReadOnly: true}},
	}, logf, use)
}

// lone fills in what every lone host has.
func lone(ctx context.Context, host artifacts.Host, spec emulator.Spec, logf func(format string, a ...any), use func(*emulator.Machine) error) error {
	if err := artifacts.Check(); err != nil {
		return err
	}
	kernel, err := loneKernel(ctx, host, logf)
	if err != nil {
		return err
	}
	if spec.Backend, err = Emulator(ctx, ""); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "lab.")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	spec.Name, spec.Kernel, spec.CPUs = "lab", kernel.Image, 1
	if spec.Counted {
		spec.CPUs = spec.Backend.ParallelCPUs()
	}
	spec.Initrd, spec.Console = filepath.Join(dir, "initrd"), filepath.Join(dir, "console")
	if spec.MemoryMiB == 0 {
		spec.MemoryMiB = loneMemoryMiB
	}
	host.Kernel, host.Drivers, host.Setup.Name, host.Setup.Port = kernel, spec.Backend.Drivers(spec), spec.Name, spec.Backend.Port()
	if err := host.Write(ctx, spec.Initrd); err != nil {
		return err
	}
	m, err := emulator.PowerOn(ctx, spec, logf)
	if err == nil {
		defer m.PowerCut()
		err = use(m)
	}
	var exit *emulator.ExitError
	if err != nil && !errors.As(err, &exit) {
		if b, e := os.ReadFile(spec.Console); e == nil {
			logf("console of the lab host:\n%s", end(string(b), 4000))
		}
	}
	return err
}

// loneKernel is the kernel for a lone host: one in which memory can be damaged, where it is to be had. CalmKVM knows the
// default one only.
func loneKernel(ctx context.Context, host artifacts.Host, logf func(format string, a ...any)) (*artifacts.Kernel, error) {
	if !host.CalmKVM {
		kernel, err := artifacts.Fetch(ctx, artifacts.Recent)
		if err == nil {
			return kernel, nil
		}
		logf("LAB: %v; the host runs %s, in which tests can't damage memory", err, DefaultKernel)
	}
	return artifacts.Fetch(ctx, DefaultKernel)
}
