package lab

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/bochs"
	"github.com/pollux-ha/pollux/tools/emulated/control"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// Host is a lab host: an emulated machine with KVM. Its root is in memory; /data is its disk and outlives
// power cuts.
type Host struct {
	Name   string
	Number byte // last byte of its addresses
	Dir    string

	lab     *Lab
	options HostOptions
	make    emulator.Backend
	kernel  *artifacts.Kernel
	cut     map[Network]bool

	mu      sync.Mutex
	machine *emulator.Machine // nil: off
	onBoot  []func(ctx context.Context, h *Host) error
	booting sync.Mutex
}

// bridge is the hosts' own switch for their guests.
const bridge = "br0"

func (l *Lab) newHost(ctx context.Context, number byte, o HostOptions) (*Host, error) {
	if o.CPUs == 0 {
		o.CPUs = l.options.CPUs
	}
	if o.MemoryMiB == 0 {
		o.MemoryMiB = l.options.MemoryMiB
	}
	if o.DiskMiB == 0 {
		o.DiskMiB = l.options.DiskMiB
	}
	h := &Host{Name: o.Name, Number: number, Dir: filepath.Join(l.Dir, o.Name), lab: l, options: o, cut: make(map[Network]bool)}
	var err error
	if h.make, err = Emulator(ctx, o.CPU); err != nil {
		return nil, err
	}
	if b, is := h.make.(bochs.Bochs); is {
		b.Slower = o.Slower
		h.make = b
	}
	if h.kernel, err = artifacts.Fetch(ctx, cmp.Or(l.options.Kernel, o.CPU.kernel())); err != nil {
		return nil, err
	}
	if err := os.Mkdir(h.Dir, 0o755); err != nil {
		return nil, err
	}
	files := make(map[string]string)
	for _, m := range []map[string]string{l.options.Data, o.Data} {
		maps.Copy(files, m)
	}
	if err := artifacts.Disk(ctx, o.Name, h.disk(), h.make.DiskFormat(), o.DiskMiB, files); err != nil {
		return nil, fmt.Errorf("disk of %s: %w", o.Name, err)
	}
	return h, nil
}

func (h *Host) disk() string { return filepath.Join(h.Dir, "data."+h.make.DiskFormat()) }

// mac returns the address of the host's NIC on a network.
func (h *Host) mac(n Network) string {
	return fmt.Sprintf("52:54:00:4c:%02x:%02x", n.index(), h.Number)
}

// cable is the name of the switch's end. Names of interfaces have 15 characters at most.
func (h *Host) cable(n Network) string { return fmt.Sprintf("host%d-%s", h.Number, n) }

// Replace puts the disk and the NICs of a host that is off into a machine with another CPU, of the same emulator.
func (h *Host) Replace(ctx context.Context, p CPU) error {
	if h.On() {
		return fmt.Errorf("host %s is on: switch it off first", h.Name)
	}
	if p.quick() != h.options.CPU.quick() {
		return fmt.Errorf("host %s: one emulator can't read the other's disks", h.Name)
	}
	another, err := Emulator(ctx, p)
	if err == nil {
		h.make, h.options.CPU = another, p
	}
	return err
}

// OnBoot has f called at the end of every PowerOn, from the next one on.
func (h *Host) OnBoot(f func(ctx context.Context, h *Host) error) { h.onBoot = append(h.onBoot, f) }

// PowerOn switches the host on and waits until it is up.
func (h *Host) PowerOn(ctx context.Context) error {
	h.booting.Lock()
	defer h.booting.Unlock()
	if h.On() {
		return fmt.Errorf("host %s is on already", h.Name)
	}
	m, err := h.boot(ctx)
	if err != nil {
		return err
	}
	h.mu.Lock()
	h.machine = m
	h.mu.Unlock()
	h.lab.logf("host %s is up after %.1f s", h.Name, m.Booted.Seconds())
	for _, f := range h.onBoot {
		if err := f(ctx, h); err != nil {
			return fmt.Errorf("host %s, after its start: %w", h.Name, err)
		}
	}
	return nil
}

func (h *Host) boot(ctx context.Context) (*emulator.Machine, error) {
	spec := emulator.Spec{
		Name: h.Name, Backend: h.make, Kernel: h.kernel.Image, Initrd: filepath.Join(h.Dir, "initrd"),
		CPUs: h.options.CPUs, MemoryMiB: h.options.MemoryMiB, Nodes: h.options.Nodes,
		Console:  filepath.Join(h.Dir, "console"),
		Disks:    []emulator.Disk{{File: h.disk(), Format: h.make.DiskFormat(), Serial: "data"}},
		Switches: h.lab.switches, Batch: true,
	}
	if h.lab.counted() {
		spec.Counted, spec.Shift = true, 2
	}
	setup := control.Setup{Name: h.Name, Port: h.make.Port(), Disks: []control.Disk{{Serial: "data", Mount: "/data"}}}
	for _, n := range Networks {
		c := control.NIC{MAC: h.mac(n), Name: string(n) + "0", Address: n.prefix(h.Number)}
		if n == LAN {
			c.Bridge = bridge
		}
		setup.Cards = append(setup.Cards, c)
		err := h.lab.switches.Do(func() error {
			tap, err := addTap(h.cable(n), n)
			spec.NICs = append(spec.NICs, emulator.NIC{Tap: tap, MAC: c.MAC})
			if err == nil && h.cut[n] {
				err = setMaster(h.cable(n), n, false)
			}
			return err
		})
		// The emulator has it then.
		defer func(i int) { spec.NICs[i].Tap.Close() }(len(spec.NICs) - 1)
		if err != nil {
			return nil, err
		}
	}
	files := map[string]string{"/bin/pollux": h.lab.options.Pollux}
	if h.lab.options.Firmware {
		for _, name := range []string{firmware.DefaultCode, firmware.DefaultVars} {
			files[name] = name
		}
		if _, err := firmware.ReadBIOS("", ""); err == nil { // the tests that need it report that
			files[firmware.DefaultBIOS], files[firmware.DefaultVGABIOS] = firmware.DefaultBIOS, firmware.DefaultVGABIOS
		}
	}
	if h.lab.options.TPM {
		libraries, err := artifacts.Libraries(ctx, "", ipc.DefaultSWTPM)
		if err != nil {
			return nil, fmt.Errorf("the package swtpm: %w", err)
		}
		for _, name := range append(libraries, ipc.DefaultSWTPM) {
			files[name] = name
		}
	}
	host := artifacts.Host{Kernel: h.kernel, Drivers: h.make.Drivers(spec), Modules: h.lab.options.Modules, Setup: setup, Files: files, CalmKVM: h.lab.options.Firmware}
	if err := host.Write(ctx, spec.Initrd); err != nil {
		return nil, err
	}
	return emulator.PowerOn(ctx, spec, h.lab.logf)
}

func (h *Host) running() *emulator.Machine {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.machine != nil {
		select {
		case <-h.machine.Gone():
			h.machine = nil
		default:
		}
	}
	return h.machine
}

// On reports whether the host has power.
func (h *Host) On() bool { return h.running() != nil }

// PowerCut pulls the plug and returns when the host is gone.
func (h *Host) PowerCut() error {
	m, err := h.up()
	if err != nil {
		return err
	}
	m.PowerCut()
	return nil
}

// PowerOff switches the host off in an orderly way.
func (h *Host) PowerOff(ctx context.Context) error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.PowerOff(ctx)
}

// Freeze makes the host hang until Thaw.
func (h *Host) Freeze() error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.Freeze()
}

// Thaw ends what Freeze began.
func (h *Host) Thaw() error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.Thaw()
}

func (h *Host) up() (*emulator.Machine, error) {
	if m := h.running(); m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("host %s is off: %w", h.Name, emulator.ErrPower)
}

// Exec runs a command on the host and returns its standard output. The error of one that exits with a code other than 0
// is an *emulator.ExitError.
func (h *Host) Exec(ctx context.Context, argv ...string) (string, error) {
	m, err := h.up()
	if err != nil {
		return "", err
	}
	return m.Exec(ctx, nil, argv...)
}

// Start starts a command on the host.
func (h *Host) Start(c emulator.Command) (*emulator.Process, error) {
	m, err := h.up()
	if err != nil {
		return nil, err
	}
	return m.Start(c)
}

// Run runs a command on the host to completion.
func (h *Host) Run(ctx context.Context, c emulator.Command) error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.Run(ctx, c)
}

// Put copies a file of this machine to the host, with its permissions.
func (h *Host) Put(ctx context.Context, remote, local string) error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.Put(ctx, remote, local)
}

// Get copies a file of the host to this machine.
func (h *Host) Get(ctx context.Context, remote, local string) error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.Get(ctx, remote, local)
}

// Console is all that the host wrote to its serial console, over all its starts.
func (h *Host) Console() string {
	b, err := os.ReadFile(filepath.Join(h.Dir, "console"))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// SlowDisk has the data disk take at most so many writes a second until the host is switched off; 0: as many as it can.
func (h *Host) SlowDisk(writes int) error {
	m, err := h.up()
	if err != nil {
		return err
	}
	return m.SlowDisk(0, writes)
}

// Cut makes the host's cable to a network carry nothing, without losing its carrier, until Reconnect.
func (h *Host) Cut(n Network) error { return h.plug(n, false) }

// Reconnect undoes Cut.
func (h *Host) Reconnect(n Network) error { return h.plug(n, true) }

// Limit limits what the host receives from a network until its next boot. rate is as for tc.
func (h *Host) Limit(n Network, rate string) error {
	return h.lab.switches.Do(func() error {
		return exec.Command("tc", "qdisc", "replace", "dev", h.cable(n), "root", "tbf", "rate", rate, "burst", "128k", "limit", "1m").Run()
	})
}

func (h *Host) plug(n Network, in bool) error {
	return h.lab.switches.Do(func() error {
		h.cut[n] = !in
		if !h.On() {
			return nil
		}
		return setMaster(h.cable(n), n, in)
	})
}
