package emulator

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// QEMU is a Backend that uses one of QEMU's AMD or similar CPU models, without XSAVES and AVX-512.
type QEMU struct {
	Binary string
	Share  []string // firmware directories, for the option -L; empty for QEMU's defaults
	Model  string   // see `qemu-system-x86_64 -cpu help`; defaults to a first-generation EPYC
	// KVM is this machine's KVM module, to use nested virtualization instead of emulation. Model and Spec.Counted then
	// don't apply.
	KVM string
}

// MinQEMUVersion is the first major version that is known to run guests correctly. QEMU 7.2 does not: a setcc
// instruction whose write faults restarts with different flags, so that `x > 0` can be true for 0. The host's processes
// hit this on the first write to a page, and guests when a checkpoint has just write-protected it. PostgreSQL, for
// example, then produces impossible plans.
const MinQEMUVersion = 10

var versionSyntax = regexp.MustCompile(`version (\d+)\.`)

// Major returns QEMU's major version.
func (q QEMU) Major(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, q.Binary, "--version").CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("%s --version: %w: %s", q.Binary, err, out)
	}
	found := versionSyntax.FindSubmatch(out)
	if found == nil {
		return 0, fmt.Errorf("%s has no version: %s", q.Binary, out)
	}
	return strconv.Atoi(string(found[1]))
}

// cmdline is the machine's kernel command line.
const cmdline = "console=ttyS0 panic=-1 mitigations=off cryptomgr.notests quiet transparent_hugepage=always rdinit=/init"

// periodicTick is for machines without an instruction-counting clock. With SVM guests, QEMU (7.2; later versions are
// untested) occasionally leaves a CPU halted although an interrupt is pending in its LAPIC, and only a periodic tick
// wakes it again. High-resolution timers would also be too slow, because each is an exit from the nested guest. With a
// counting clock they stay on, because without them every short sleep takes 4 ms.
const periodicTick = " nohz=off highres=off"

// batch is for Spec.Batch. It turns off kernel hardening, and the kernel passes the last two words to process 1 as
// variables.
const batch = " init_on_alloc=0 hardened_usercopy=off randomize_kstack_offset=off audit=0 preempt=none GOGC=400 " +
	control.BatchVariable + "=1"

// Drivers implements Backend.
func (q QEMU) Drivers(Spec) []string {
	return []string{"virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "virtio_rng", cmp.Or(q.KVM, "kvm_amd")}
}

// DiskFormat implements Backend.
func (QEMU) DiskFormat() string { return "qcow2" }

// Port implements Backend.
func (QEMU) Port() string { return control.PortName }

// BootTimeout implements Backend. A boot takes 5 to 10 s on an otherwise idle machine.
func (QEMU) BootTimeout() time.Duration { return 90 * time.Second }

// ParallelCPUs implements Backend. QEMU's clock counts the instructions of all CPUs, so a second one would only slow
// down the first.
func (QEMU) ParallelCPUs() int { return 1 }

func (q QEMU) Launch(s Spec) (_ *Launched, err error) {
	wire, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	// If this end stayed open here, the channel would outlive a killed emulator, and listen would never return.
	defer theirs.Close()
	monitor, theirMonitor, err := socketPair()
	if err != nil {
		wire.Close()
		return nil, err
	}
	defer theirMonitor.Close()
	cmd := exec.Command(q.Binary, q.arguments(s)...)
	cmd.ExtraFiles = []*os.File{theirs, theirMonitor}
	for _, c := range s.NICs {
		if c.Tap != nil {
			cmd.ExtraFiles = append(cmd.ExtraFiles, c.Tap)
		}
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := StartProcess(cmd); err != nil {
		wire.Close()
		monitor.Close()
		return nil, err
	}
	return &Launched{Cmd: cmd, Conn: wire, Stderr: stderr.String, monitor: newMonitor(monitor)}, nil
}

// socketPair returns both ends of a channel to an emulator.
func socketPair() (ours net.Conn, theirs *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	f := os.NewFile(uintptr(pair[0]), "ours")
	defer f.Close()
	theirs = os.NewFile(uintptr(pair[1]), "theirs")
	if ours, err = net.FileConn(f); err != nil {
		theirs.Close()
	}
	return ours, theirs, err
}

func (q QEMU) arguments(s Spec) []string {
	line, cpu, accel := cmdline, cmp.Or(q.Model, "EPYC")+",+svm,+npt", []string{"-accel", "tcg,thread=multi"}
	switch {
	case q.KVM != "":
		cpu, accel = "host,migratable=off", []string{"-accel", "kvm"} // a migratable CPU lacks the invariant TSC
	case s.Counted:
		accel = []string{"-accel", "tcg,thread=single", "-icount", fmt.Sprintf("shift=%d,sleep=on", s.Shift)}
	default:
		line += periodicTick
	}
	if s.Batch {
		line += batch
	}
	if len(s.Arguments) > 0 {
		line += " -- " + strings.Join(s.Arguments, " ")
	}
	args := []string{
		"-name", s.Name, "-M", "q35", "-cpu", cpu,
		"-m", strconv.Itoa(s.MemoryMiB), "-smp", strconv.Itoa(max(1, s.CPUs)),
		"-display", "none", "-monitor", "none", "-nodefaults", "-no-user-config", "-no-reboot",
		"-kernel", s.Kernel, "-initrd", s.Initrd, "-append", line,
		"-chardev", "file,id=console,path=" + s.Console + ",append=on", "-serial", "chardev:console",
		"-device", "virtio-serial-pci", "-chardev", "socket,id=control,fd=3",
		"-device", "virtserialport,chardev=control,name=" + control.PortName,
		"-chardev", "socket,id=monitor,fd=4", "-mon", "chardev=monitor,mode=control",
		"-device", "virtio-rng-pci",
	}
	args = append(args, accel...)
	if s.Nodes > 0 {
		args = append(args, "-smp", fmt.Sprintf("%d,sockets=%d", s.CPUs, s.Nodes))
	}
	for n := range s.Nodes {
		args = append(args, "-object", fmt.Sprintf("memory-backend-ram,id=node%d,size=%dM", n, s.MemoryMiB/s.Nodes),
			"-numa", fmt.Sprintf("node,memdev=node%d,cpus=%d-%d", n, n*s.CPUs/s.Nodes, (n+1)*s.CPUs/s.Nodes-1))
	}
	for _, dir := range q.Share {
		args = append(args, "-L", dir)
	}
	for i, d := range s.Disks {
		readonly := "off"
		if d.ReadOnly {
			readonly = "on"
		}
		args = append(args,
			"-drive", fmt.Sprintf("if=none,id=disk%d,file=%s,format=%s,cache=writeback,readonly=%s", i, d.File, d.Format, readonly),
			"-device", fmt.Sprintf("virtio-blk-pci,drive=disk%d,serial=%s", i, d.Serial))
	}
	fd := 5
	for i, c := range s.NICs {
		backend := fmt.Sprintf("user,id=net%d", i)
		if c.Tap != nil {
			backend = fmt.Sprintf("tap,id=net%d,fd=%d", i, fd)
			fd++
		}
		args = append(args, "-netdev", backend, "-device", fmt.Sprintf("virtio-net-pci,netdev=net%d,mac=%s,romfile=", i, c.MAC))
	}
	return args
}
