// Package bochs emulates lab machines with CPUs that QEMU lacks: Intel's, and some of AMD's features.
package bochs

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// Bochs makes machines with one of its CPU models. One thread emulates all of a machine, some 100 million instructions
// a second.
type Bochs struct {
	artifacts.Bochs
	Model string // `bochs --help cpu` names them
	KVM   string // the kernel's module for its virtualization
	// Slower is by how many percent its clock rate, and so that of its time stamp counter, is below the usual one.
	Slower int
}

// A machine's clock counts instructions. One that is alone never waits: while its CPU is idle, time passes as fast as
// it can be counted. One that talks to others over a network waits for them: its time passes as theirs does, or slower
// if it has more to do than can be emulated.
const (
	// aloneHz is below 2^32/10, up to which KVM uses the VMX preemption timer.
	aloneHz     = 400_000_000
	connectedHz = 100_000_000
	countedHz   = 1_000_000_000
)

// bochsMemoryMiB is the most that Bochs gives a machine without swapping it.
const bochsMemoryMiB = 2048

// Drivers is described at emulator.Backend.
func (b Bochs) Drivers(s emulator.Spec) []string {
	drivers := []string{b.KVM}
	if len(s.Disks) > 0 {
		drivers = append(drivers, "ata_piix", "sd_mod")
	}
	if len(s.NICs) > 0 {
		drivers = append(drivers, "e1000")
	}
	return drivers
}

// DiskFormat is described at emulator.Backend.
func (Bochs) DiskFormat() string { return "raw" }

// Port is described at emulator.Backend: the machine's second serial port.
func (Bochs) Port() string { return "ttyS1" }

// BootTimeout is described at emulator.Backend. A start takes 10 to 20 s on a machine that has nothing else to do, and took 4 minutes on one that had.
func (Bochs) BootTimeout() time.Duration { return 10 * time.Minute }

// ParallelCPUs is described at emulator.Backend. Bochs has its CPUs take turns of equally many instructions, and its
// clock counts those of one.
func (Bochs) ParallelCPUs() int { return 4 }

// Launch is described at emulator.Backend.
func (b Bochs) Launch(s emulator.Spec) (*emulator.Launched, error) {
	dir := s.Initrd + ".bochs"
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil {
		return nil, err
	}
	inside := func(f func() error) error { return f() }
	start := emulator.StartProcess
	if s.Switches != nil {
		inside, start = s.Switches.Do, s.Switches.Start
	}
	// Both ends of the control channel are in one network namespace.
	var l *net.TCPListener
	err := inside(func() (err error) {
		l, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		return err
	})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	_ = l.SetDeadline(time.Now().Add(b.BootTimeout()))
	taps := make([]string, len(s.NICs))
	for i, c := range s.NICs {
		if c.Tap == nil {
			return nil, fmt.Errorf("NIC %s: Bochs has no network of its own here", c.MAC)
		}
		if taps[i], err = letGo(c.Tap); err != nil {
			return nil, fmt.Errorf("tap for %s: %w", c.MAC, err)
		}
	}
	config, err := b.configure(s, dir, l.Addr().String(), taps)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "bochsrc")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return nil, err
	}
	cmd := exec.Command(b.Binary, "-q", "-f", file)
	var captured strings.Builder
	cmd.Stdout, cmd.Stderr = &captured, &captured
	complaints := func() string {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		return captured.String() + string(log)
	}
	if err := start(cmd); err != nil {
		return nil, err
	}
	// It connects at once, or exits and prints why.
	go func() {
		_ = unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		l.Close()
	}()
	wire, err := l.Accept()
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, fmt.Errorf("%w, %s: %s", err, cmd.ProcessState, complaints())
	}
	return &emulator.Launched{Cmd: cmd, Conn: wire, Stderr: complaints}, nil
}

// letGo has a tap live on without the file that we have of it, and returns its name, by which the emulator opens it.
func letGo(tap *os.File) (string, error) {
	name, err := unix.NewIfreq("")
	if err != nil {
		return "", err
	}
	if err := unix.IoctlIfreq(int(tap.Fd()), unix.TUNGETIFF, name); err != nil {
		return "", err
	}
	if err := unix.IoctlSetInt(int(tap.Fd()), unix.TUNSETPERSIST, 1); err != nil {
		return "", err
	}
	return name.Name(), tap.Close()
}

// configure writes what the machine starts from into dir, and returns Bochs's configuration. wire is where its second
// serial port leads, taps are where its NICs do.
func (b Bochs) configure(s emulator.Spec, dir, wire string, taps []string) (string, error) {
	hz := aloneHz
	sync := "none"
	switch {
	case s.Counted:
		hz = countedHz
	case len(s.NICs) > 0:
		hz, sync = connectedHz, "slowdown"
	}
	hz -= hz / 100 * b.Slower
	memory := min(s.MemoryMiB, bochsMemoryMiB)
	// CPUID reports the clock rate of the real CPU.
	line := fmt.Sprintf("console=ttyS0,115200 panic=-1 mitigations=off cryptomgr.notests quiet transparent_hugepage=always rdinit=/init nokaslr no_timer_check edd=off tsc_early_khz=%d", hz/1000)
	if !s.Counted { // benchmarks measure the kernel's default
		line = "init_on_alloc=0 " + line
	}
	if s.CPUs > 1 {
		line += " idle=halt" // an idle CPU returns from MWAIT at once, and takes as long to emulate as a busy one
	}
	images, err := bootImages(s.Kernel, s.Initrd, line, memory, dir)
	if err != nil {
		return "", err
	}
	var c strings.Builder
	add := func(format string, a ...any) { fmt.Fprintf(&c, format+"\n", a...) }
	add("display_library: nogui")
	add("config_interface: textconfig")
	add("cpu: model=%s, count=%d, ips=%d, reset_on_triple_fault=0", b.Model, max(1, s.CPUs), hz)
	add("clock: sync=%s, time0=utc", sync)
	add("memory: guest=%[1]d, host=%[1]d", memory)
	add("romimage: file=%s, options=fastboot", b.BIOS)
	add("vgaromimage: file=%s", images.rom)
	for i, m := range images.memory {
		add("optramimage%d: file=%s, address=%#x", i+1, m.file, m.address)
	}
	add("com1: enabled=1, mode=file, dev=%s", s.Console)
	add("com2: enabled=1, mode=socket-client, dev=%s", wire)
	add("ata0: enabled=1, ioaddr1=0x1f0, ioaddr2=0x3f0, irq=14")
	add("ata1: enabled=1, ioaddr1=0x170, ioaddr2=0x370, irq=15")
	for i, d := range s.Disks {
		if d.Format != "raw" {
			return "", fmt.Errorf("disk %s: Bochs takes raw ones only", d.Serial)
		}
		// Where the plug was pulled its lock is there still.
		if err := os.RemoveAll(d.File + ".lock"); err != nil {
			return "", err
		}
		mode := "flat"
		if d.ReadOnly {
			mode = "volatile"
		}
		add("ata%d-%s: type=disk, mode=%s, path=%s, model=%s", i/2, []string{"master", "slave"}[i%2], mode, d.File, d.Serial)
	}
	slots := ""
	for i, nic := range s.NICs {
		slots += fmt.Sprintf(", slot%d=e1000", i+1)
		add("e1000: card=%d, enabled=1, mac=%s, ethmod=tuntap, ethdev=/dev/net/tun:%s, script=none", i, nic.MAC, taps[i])
	}
	add("pci: enabled=1, chipset=i440fx%s", slots)
	add("log: %s", filepath.Join(dir, "log"))
	add("panic: action=fatal\nerror: action=ignore\ninfo: action=ignore\ndebug: action=ignore")
	return c.String(), nil
}
