package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/mac"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// newVMCommand is "pollux vm", which runs guests without a cluster.
func newVMCommand() *cobra.Command {
	return commandGroup("vm", "Run a standalone, unprotected guest for testing", "",
		newVMRunCommand())
}

// vmOptions holds the flags of "vm run".
type vmOptions struct {
	kernel, initrd, cmdline string
	firmware                firmwareOptions
	disks, nets             []string
	cdroms                  []string
	cdromBus                driveBus
	memory                  string
	cpus                    int
	cpu                     string
	noReboot                bool
	onPanic                 string
	services                vmServices
	clock                   string
	windows                 osOption
	identity                raftstate.Identity
	debug                   bool
}

func newVMRunCommand() *cobra.Command {
	var o vmOptions
	cmd := &cobra.Command{
		Use:   "run {--kernel FILE | --firmware uefi|bios}",
		Short: "Run a standalone guest with its serial console on this terminal",
		Long: `Use this to test whether a guest runs on Pollux. It is unprotected and needs no cluster or daemon.

The guest boots from --kernel or, with --firmware, from its disk using OVMF (package ovmf) or SeaBIOS (package seabios).
Firmware variables, boot entries and TPM state are discarded on exit unless --firmware-vars is set. swtpm is not
sandboxed here.

--disk and --net take the options described in "pollux guest create", except size, bridge and mtu. The tap device must
exist and determines the MTU; more than one queue requires a multi_queue tap.

The serial console is ttyS0; for Linux, use --cmdline console=ttyS0. Piped input is passed through unchanged, and end of
input does not stop the guest. On a terminal:

  Ctrl-] or Ctrl-A x  power off the guest
  Ctrl-A Ctrl-A       send Ctrl-A
  Ctrl-A e            eject or reinsert the first --cdrom file; SIGUSR1 does the same

The exit code is 0 if the guest powers off or you stop it from the terminal. It is 1 if the guest crashes (see
--on-panic) or a signal powers it off. After a reset the guest reboots unless --no-reboot is set.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runVM(cmd.Context(), o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.kernel, "kernel", "", "kernel image: an ELF with a PVH note, a bzImage, or "+builtinLedger)
	f.StringVar(&o.initrd, "initrd", "", "initial RAM disk")
	f.StringVar(&o.cmdline, "cmdline", "", "kernel command line")
	f.StringVar(&o.firmware.kind, "firmware", "", "boot from the guest's disk: uefi or bios")
	f.StringVar(&o.firmware.vars, "firmware-vars", "", "file for the firmware variables (NVRAM), created if missing")
	f.StringVar(&o.firmware.image, "firmware-image", "", "use a custom build of OVMF (CODE.fd,VARS.fd) or SeaBIOS (BIOS.bin,VGABIOS.bin)")
	trustFlags(f, &o.firmware.trust)
	f.StringArrayVar(&o.disks, "disk", nil, "add a raw disk: FILE[,OPTION...]; the option raw accepts a file that looks like another format; repeatable")
	f.StringArrayVar(&o.cdroms, "cdrom", nil, "ISO image for a CD-ROM drive, attached after the disks; repeat for a second drive")
	f.Var(&o.cdromBus, "cdrom-bus", driveBusHelp)
	f.StringArrayVar(&o.nets, "net", nil, "add a NIC: tap=NAME[,OPTION...]; repeatable")
	f.StringVar(&o.memory, "memory", "256M", "memory (RAM) size, in bytes or with suffix K, M or G")
	f.IntVar(&o.cpus, "cpus", 1, "number of vCPUs (processor cores), 1 to 64")
	f.StringVar(&o.cpu, "cpu", string(cpu.HostP), "CPU model: host (all features of this host), x86-64-v2, x86-64-v3 or x86-64-v4")
	f.StringVar(&o.services.agentSocket, "agent", "", "path of a Unix socket to create for the guest agent (qemu-guest-agent)")
	f.StringVar(&o.services.vncSocket, "vnc", "", "add a screen, keyboard and mouse, and serve VNC on this Unix socket; requires --firmware")
	f.StringVar(&o.services.balloon, "balloon", "", "balloon target: how much memory the guest should keep")
	f.StringVar(&o.onPanic, "on-panic", string(raftstate.PanicStop), "action after a crash, panic or watchdog timeout: restart, stop or keep (paused)")
	identityFlags(f, &o.identity)
	f.Var(&o.windows, "os", osHelp)
	f.Var((*clockOption)(&o.clock), "clock", "hardware clock (RTC): utc, or localtime, the default with --os windows")
	f.BoolVar(&o.noReboot, "no-reboot", false, "exit when the guest resets")
	f.BoolVar(&o.debug, "debug", false, "log VM activity and accesses to missing devices on standard error")
	return cmd
}

func runVM(ctx context.Context, o vmOptions) (err error) {
	cd := &cdrom{}
	config, release, err := o.openMachine(cd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	if config.Firmware == nil {
		if err := boot.Check(config.Kernel); err != nil {
			return fmt.Errorf("%s: %w", o.kernel, err)
		}
	}
	if err := kvm.Check(); err != nil {
		return err
	}
	t, err := openTerminal(os.Stdin, os.Stdout, config.Drive != nil, "powers off the guest")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	config.Generation = newGeneration()
	event, err := runMachine(ctx, config, o, t, cd)
	if err == nil && event.Died() {
		how := map[platform.PowerEvent]string{platform.Panicked: "the guest's kernel panicked", platform.WatchdogExpired: "the guest's watchdog expired"}[event]
		if how == "" {
			how = "the guest crashed"
		}
		err = errors.New(how + "; see its console output above, if any")
	}
	return err
}

// powerAction returns what to do after a power event: reset the guest, end it, or, if both are false, leave it paused.
func (o vmOptions) powerAction(e platform.PowerEvent) (reset, end bool) {
	switch {
	case e == platform.Reset:
		return !o.noReboot, o.noReboot
	case e.Died():
		return o.onPanic == string(raftstate.PanicRestart), o.onPanic == string(raftstate.PanicStop)
	}
	return false, true
}

// runMachine runs the VM from power-on, and returns the power event that ended it. The event is 0 if the user quit from
// the terminal.
func runMachine(ctx context.Context, config vmm.Config, o vmOptions, t *terminal, cd *cdrom) (event platform.PowerEvent, err error) {
	services := o.services
	out := &vmOutput{console: t}
	power := make(chan platform.PowerEvent, 1)
	in := t.input()
	defer in.Close()
	config.ConsoleIn = in
	config.Output = out
	failed := make(chan error, 1)
	fail := func(err error) {
		select {
		case failed <- err:
		default:
		}
	}
	var m *vmm.Machine
	config.OnFault = fail
	config.OnPower = func(e platform.PowerEvent) {
		switch reset, end := o.powerAction(e); {
		case reset:
			if err := m.Reset(nil); err != nil && !errors.Is(err, vmm.ErrStopped) {
				fail(err)
			}
		case end:
			power <- e // never blocks: the guest is now paused, so this is the last event
		default:
			t.print([]byte(fmt.Sprintf("\r\npollux: the guest has crashed (%s) and is paused\r\n", e)))
		}
	}
	if m, err = vmm.New(config); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	out.machine = m
	stop, err := services.start(m, out)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	if services.vncSocket != "" {
		end, err := serveScreen(ctx, m, services.vncSocket, func(text string) { t.print([]byte("\r\npollux: " + textfmt.Text(text) + "\r\n")) })
		if err != nil {
			return 0, err
		}
		defer end()
	}
	if err := m.Boot(); err != nil {
		return 0, err
	}
	if err := m.Start(); err != nil {
		return 0, err
	}
	if t.media != nil {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, unix.SIGUSR1)
		defer signal.Stop(signals)
		over := make(chan struct{})
		defer close(over)
		go func() {
			for {
				select {
				case <-signals:
				case <-t.media:
				case <-over:
					return
				}
				t.print([]byte("\r\npollux: " + cd.toggle(m) + "\r\n"))
			}
		}()
	}
	defer time.AfterFunc(silenceHintDelay, func() {
		if !out.wrote.Load() {
			t.print([]byte("pollux: the guest has written nothing to its serial console. " + silenceHint(o) + "\r\n"))
		}
	}).Stop()
	select {
	case event = <-power:
	case err = <-failed:
	case <-t.done():
	case <-ctx.Done():
		err = errors.New("terminated by a signal; the guest was not shut down")
	}
	if stopErr := m.Stop(); stopErr != nil {
		err = errors.Join(err, fmt.Errorf("stop the guest: %w", stopErr))
	}
	return event, err
}

// vmOutput releases all of the guest's output immediately.
type vmOutput struct {
	console *terminal
	wrote   atomic.Bool  // the guest has written to its console
	machine *vmm.Machine // set before the guest runs
	agent   *qga.Socket  // set before the guest runs; nil if there is no agent socket
}

func (o *vmOutput) Transmit(nic int, frame []byte) {
	// A frame that the tap does not accept is lost, as on any network.
	_ = o.machine.Emit(nic, frame)
}

func (o *vmOutput) Console(p []byte) {
	o.wrote.Store(true)
	o.console.print(p)
}

// silenceHintDelay is how long the serial console may stay empty before the user gets a hint.
const silenceHintDelay = 8 * time.Second

// silenceHint returns advice for a guest that does not write to its serial console.
func silenceHint(o vmOptions) string {
	if o.firmware.kind != "" {
		return "A Linux guest needs console=ttyS0 on its kernel command line (in the guest: GRUB_CMDLINE_LINUX in /etc/default/grub)"
	}
	if !strings.Contains(o.cmdline, "console=ttyS0") {
		return "A Linux guest needs --cmdline console=ttyS0"
	}
	return "It may still be unpacking its kernel"
}

func (o *vmOutput) Agent(p []byte) {
	if o.agent != nil {
		o.agent.Output(p)
	}
}

func (o *vmOutput) DiskWritten(int, int64, []byte) bool { return false }

func (o *vmOutput) DiskZeroed(int, int64, int64, bool) {}

// openMachine opens all files and devices that the flags name, and returns the VM's configuration. release closes them.
func (o vmOptions) openMachine(cd *cdrom) (config vmm.Config, release func() error, err error) {
	var opened []interface{ Close() error }
	release = sync.OnceValue(func() error {
		var errs []error
		for _, c := range opened {
			errs = append(errs, c.Close())
		}
		return errors.Join(errs...)
	})
	defer func() {
		if err != nil {
			err = errors.Join(err, release())
		}
	}()
	config = vmm.Config{Cmdline: o.cmdline, CPUs: o.cpus}
	if config.MemoryBytes, err = parseBytes(o.memory); err != nil {
		return config, release, usagef("--memory %s: %w", o.memory, err)
	}
	if config.MemoryBytes < memory.MinSize || config.MemoryBytes > memory.MaxSize {
		return config, release, usagef("--memory %s: must be between 1M and 4T", o.memory)
	}
	if config.CPU, err = o.model(); err != nil {
		return config, release, err
	}
	switch raftstate.PanicPolicy(o.onPanic) {
	case raftstate.PanicRestart, raftstate.PanicStop, raftstate.PanicKeep:
	default:
		return config, release, usagef("--on-panic %s: expected restart, stop or keep", o.onPanic)
	}
	if o.cpus < 1 {
		return config, release, usagef("--cpus %d: must be at least 1", o.cpus)
	}
	switch {
	case o.firmware.kind != "":
		flash, err := o.openFirmware(&config)
		if err != nil {
			return config, release, err
		}
		opened = append(opened, flash)
	case o.firmware.trust != raftstate.Trust{}:
		return config, release, usagef("--secure-boot and --tpm require --firmware uefi")
	case o.kernel == "":
		return config, release, usagef("--kernel is required (a file, or %s) unless --firmware uefi is set", builtinLedger)
	default:
		if config.Kernel, err = readKernel(o.kernel); err != nil {
			return config, release, err
		}
	}
	if config.Screen = o.services.vncSocket != ""; config.Screen && config.Firmware == nil {
		return config, release, usagef("--vnc requires --firmware uefi or bios, which initializes the screen")
	}
	config.Identity = o.identityOf()
	if raftstate.ClockFor(o.clock, bool(o.windows)) == raftstate.ClockLocal {
		_, east := time.Now().Zone()
		config.ClockOffset = time.Duration(east) * time.Second
	}
	if o.debug {
		config.Log = logging.NewForTerminal()
	}
	if o.initrd != "" {
		if config.Initrd, err = readImage("initrd", o.initrd, config.MemoryBytes); err != nil {
			return config, release, err
		}
	}
	for _, s := range o.disks {
		d, err := openDisk(s)
		if err != nil {
			return config, release, err
		}
		opened = append(opened, d)
		logical, physical := d.spec.Blocks()
		config.Disks = append(config.Disks, vmm.DiskConfig{File: d, NVMe: d.spec.Bus == raftstate.BusNVMe, SATA: d.spec.Bus == raftstate.BusSATA, ReadOnly: d.spec.ReadOnly, Serial: d.spec.Serial, Queues: d.spec.Queues, LogicalBlock: logical, PhysicalBlock: physical})
	}
	second := &cdrom{}
	opened = append(opened, cd, second)
	if config.Drive, err = o.drives(cd, second); err != nil {
		return config, release, err
	}
	for _, s := range o.nets {
		n, t, err := openNet(s, o.cpus)
		if err != nil {
			return config, release, err
		}
		opened = append(opened, t)
		config.Nets = append(config.Nets, n)
	}
	return config, release, nil
}

const maxKernelBytes = 1 << 30

func readKernel(name string) ([]byte, error) {
	if strings.HasPrefix(name, "builtin:") {
		return builtinKernel(name)
	}
	return readImage("kernel", name, maxKernelBytes)
}

// readImage reads a file that goes into guest memory.
func readImage(what, path string, limit uint64) ([]byte, error) {
	st, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s %s: not a regular file", what, path)
	}
	if uint64(st.Size()) > limit {
		return nil, fmt.Errorf("%s %s: %s does not fit into %s", what, path, bytesText(uint64(st.Size())), bytesText(limit))
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return b, nil
}

// openNet opens a tap device. It must already exist, so that a typo does not leave a new interface behind.
func openNet(s string, cpus int) (vmm.NetConfig, *tap.Tap, error) {
	o, err := parseOptions(s, "tap", "mac", "model", "queues", "uso", "switch-control")
	if err != nil {
		return vmm.NetConfig{}, nil, usagef("--net %s: %w", s, err)
	}
	name := o["tap"]
	if name == "" {
		return vmm.NetConfig{}, nil, usagef("--net %s: tap=NAME is required", s)
	}
	mac := mac.New()
	if o["mac"] != "" {
		mac, err = net.ParseMAC(o["mac"])
		if err != nil || len(mac) != 6 || mac[0]&1 != 0 {
			return vmm.NetConfig{}, nil, usagef("--net %s: expected a unicast address such as 02:00:00:12:34:56", s)
		}
	}
	flags, err := interfaceNumber(name, "tun_flags")
	if err != nil {
		return vmm.NetConfig{}, nil, fmt.Errorf("tap %q not found on this host: create it with `ip tuntap add %s mode tap && ip link set %s up`", name, textfmt.Shell(name), textfmt.Shell(name))
	}
	multi := flags&unix.IFF_MULTI_QUEUE != 0
	n := raftstate.NetSpec{}
	if n.Queues, err = parseQueues(o); err != nil {
		return vmm.NetConfig{}, nil, usagef("--net %s: %w", s, err)
	}
	if n.Model, err = parseModel(o); err != nil {
		return vmm.NetConfig{}, nil, usagef("--net %s: %w", s, err)
	}
	queues := n.QueuePairs(cpus)
	if n.Queues > 1 && !multi {
		return vmm.NetConfig{}, nil, fmt.Errorf("--net %s: the tap has one queue: create it with `ip tuntap add %s mode tap multi_queue`", s, textfmt.Shell(name))
	}
	if !multi {
		queues = 1
	}
	mtu, err := interfaceNumber(name, "mtu")
	if err != nil {
		return vmm.NetConfig{}, nil, err
	}
	_, uso := o["uso"]
	_, switchControl := o["switch-control"]
	t, err := tap.Open(name, tap.Options{Queues: queues, USO: uso})
	if err != nil {
		return vmm.NetConfig{}, nil, err
	}
	return vmm.NetConfig{Tap: t, MAC: mac, MTU: int(mtu), USO: uso, SwitchControl: switchControl, E1000: n.Model == raftstate.NICE1000}, t, nil
}

// interfaceNumber reads a numeric attribute of a network interface from sysfs.
func interfaceNumber(name, what string) (int64, error) {
	if strings.Contains(name, "/") {
		return 0, fmt.Errorf("network interface %q: %w", name, fs.ErrNotExist)
	}
	b, err := os.ReadFile("/sys/class/net/" + name + "/" + what)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(b)), 0, 64)
}
