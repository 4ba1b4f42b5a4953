// Package lab runs Pollux on emulated machines in which ordinary kvm-amd works, so that stock guests can be protected,
// and their hosts lose power, anywhere. README.md describes what a lab is and what it costs.
package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/internal/netns"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// Variable is set by `make lab-test`. Without it tests of the lab skip themselves: they take minutes.
const Variable = "POLLUX_LAB_TEST"

// BinaryVariable names the binary under test if it is not to be built from the working tree.
const BinaryVariable = "POLLUX_LAB_PROGRAM"

// DirVariable names a directory in which tests leave their labs' output and disks, one directory for each test. Keep it
// short: it holds sockets.
const DirVariable = "POLLUX_LAB_DIR"

// ModeVariable names the mode of all guests of a lab's cluster, as `guest create --mode` does.
const ModeVariable = "POLLUX_LAB_MODE"

// Options configure a lab. The zero value is two hosts a and b.
type Options struct {
	Hosts []HostOptions
	// CPUs and MemoryMiB of each host that has none of its own: 1 and 1024. More CPUs than one make a host slower, not
	// faster, and it can't be relied on (emulator.Spec).
	CPUs, MemoryMiB int
	// DiskMiB is the size of each host's data disk, /data (4096). It is sparse.
	DiskMiB int
	// Data are files on each host's data disk, by their path under /data. Holes of a file stay holes.
	Data map[string]string
	// Modules are further modules that the hosts load.
	Modules []string
	// Firmware has guests boot through UEFI firmware: the hosts have OVMF, and a KVM that bears it under
	// emulation (artifacts.CalmKVM).
	Firmware bool
	// TPM gives the hosts this machine's swtpm.
	TPM bool
	// RealTime keeps the clocks of QEMU hosts in step with this machine's, for tests that measure time. Each host then needs a core. Otherwise
	// the clocks count instructions: on a busy machine the hosts slow down and their clocks fall behind, but nothing times out.
	RealTime bool
	// Silence overrides the lab's timeouts.silence.
	Silence time.Duration
	// Settings are further keys of the hosts' pollux.toml.
	Settings map[string]any
	// Pages has every member serve the console, at Cluster.Pages and Host.Pages.
	Pages bool
	// Kernel of the hosts: artifacts.Ordinary or artifacts.Cloud, their emulator's where it is empty.
	Kernel string
	// Pollux is the binary under test; empty: what POLLUX_LAB_PROGRAM names, or else it is built from the working tree.
	Pollux string
	// Dir keeps consoles, disks and logs; empty: a temporary directory, which goes with the lab.
	Dir string
}

// HostOptions are a host's own.
type HostOptions struct {
	Name                     string
	CPU                      CPU // empty: the value of POLLUX_LAB_HOST, or else AMD
	CPUs, MemoryMiB, DiskMiB int
	Data                     map[string]string // besides Options.Data
	// Slower lowers the rate of its time stamp counter by so many percent. Only Bochs does that; QEMU's CPUs could not
	// scale it.
	Slower int
	// Nodes is the number of NUMA nodes of an AMD host.
	Nodes int
}

func (o Options) withDefaults() Options {
	if o.Hosts == nil {
		o.Hosts = []HostOptions{{Name: "a"}, {Name: "b"}}
	}
	o.CPUs = max(1, o.CPUs)
	for v, d := range map[*int]int{&o.MemoryMiB: 1024, &o.DiskMiB: 4096} {
		if *v == 0 {
			*v = d
		}
	}
	return o
}

// DefaultKernel is that of AMD hosts where nothing else is asked for.
const DefaultKernel = artifacts.Cloud

// Lab is hosts, clients and networks. Everything ends with the process that made it.
type Lab struct {
	// Dir has a directory for each host and machine.
	Dir string

	options  Options
	switches *netns.Namespace
	dhcp     *dhcpServer
	logf     func(format string, a ...any)
	fatal    func(a ...any)

	mu       sync.Mutex
	hosts    []*Host
	machines map[string]*Machine
	cluster  *Cluster
	temp     bool
	closed   []func() // what Close does, last one first
}

// New makes a lab for a test, with its hosts switched off. It skips the test where no lab is wanted or
// possible, and ends the lab with the test.
func New(t testing.TB, o Options) *Lab {
	t.Helper()
	Need(t)
	if o.Dir == "" {
		o.Dir = KeptDir(t)
	}
	l, err := Open(t.Context(), o, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	l.fatal = t.Fatal
	t.Cleanup(func() {
		if t.Failed() || !l.temp {
			l.explain(t.Failed())
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// KeptDir is an empty directory for the lab of a test if DirVariable wants it kept, and otherwise "".
func KeptDir(t testing.TB) string {
	t.Helper()
	keep := os.Getenv(DirVariable)
	if keep == "" {
		return ""
	}
	dir := filepath.Join(keep, strings.ReplaceAll(t.Name(), "/", "-"))
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Need skips a test where no lab is wanted or possible.
func Need(t testing.TB) {
	t.Helper()
	if os.Getenv(Variable) == "" {
		t.Skip("needs lab: run make lab-test")
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root: the lab's networks are network namespaces with taps and bridges")
	}
	if err := artifacts.Check(); err != nil {
		t.Skip("needs lab: ", err)
	}
}

// Open makes a lab with its hosts switched off. logf receives progress messages.
func Open(ctx context.Context, o Options, logf func(format string, a ...any)) (_ *Lab, err error) {
	l := &Lab{Dir: o.Dir, options: o.withDefaults(), logf: logf, machines: make(map[string]*Machine),
		fatal: func(a ...any) { panic(fmt.Sprint(a...)) }}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if l.Dir == "" {
		// Short: it holds sockets, whose paths are limited to 107 bytes.
		if l.Dir, err = os.MkdirTemp("", "lab."); err != nil {
			return nil, err
		}
		l.temp = true
	}
	if l.Dir, err = filepath.Abs(l.Dir); err != nil {
		return nil, err
	}
	if l.options.Pollux == "" && len(l.options.Hosts) > 0 {
		if l.options.Pollux, err = Binary(ctx); err != nil {
			return nil, err
		}
	}
	if l.switches, err = netns.New("switches"); err != nil {
		return nil, err
	}
	l.onClose(l.switches.Close)
	if err := l.switches.Do(makeSwitches); err != nil {
		return nil, err
	}
	if l.dhcp, err = l.serveDHCP(); err != nil {
		return nil, err
	}
	for i, h := range l.options.Hosts {
		host, err := l.newHost(ctx, byte(i+1), h)
		if err != nil {
			return nil, err
		}
		l.hosts = append(l.hosts, host)
	}
	return l, nil
}

// Binary returns the binary under test.
func Binary(ctx context.Context) (string, error) {
	if p := os.Getenv(BinaryVariable); p != "" {
		return p, nil
	}
	return artifacts.Binary(ctx, "./cmd/pollux")
}

func (l *Lab) onClose(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = append(l.closed, f)
}

// Host is the host of that name.
func (l *Lab) Host(name string) *Host {
	h := l.host(name)
	if h == nil {
		l.fatal("the lab has no host ", name)
	}
	return h
}

// host is the host of that name, or nil.
func (l *Lab) host(name string) *Host {
	for _, h := range l.hosts {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// Hosts are all hosts.
func (l *Lab) Hosts() []*Host { return l.hosts }

// PowerOn switches all hosts on that are off, side by side.
func (l *Lab) PowerOn(ctx context.Context) error {
	errs := make([]error, len(l.hosts))
	var all sync.WaitGroup
	for i, h := range l.hosts {
		if !h.On() {
			all.Go(func() { errs[i] = h.PowerOn(ctx) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// Close pulls all plugs and takes the networks down.
func (l *Lab) Close() error {
	for _, h := range l.hosts {
		_ = h.PowerCut() // it may be off
	}
	for {
		l.mu.Lock()
		n := len(l.closed)
		if n == 0 {
			l.mu.Unlock()
			break
		}
		f := l.closed[n-1]
		l.closed = l.closed[:n-1]
		l.mu.Unlock()
		f()
	}
	if l.temp {
		return os.RemoveAll(l.Dir)
	}
	return nil
}

// explain gathers the output of the hosts' consoles and of the cluster's daemons and guests: in the lab's directory if
// that is kept, and in the test's log if it has failed.
func (l *Lab) explain(toTestLog bool) {
	ctx, cancel := context.WithTimeout(context.Background(), l.Long(waitTimeout))
	defer cancel()
	var b strings.Builder
	for _, h := range l.hosts {
		fmt.Fprintf(&b, "== console of %s\n%s\n", h.Name, end(h.Console(), 4000))
	}
	l.mu.Lock()
	c := l.cluster
	l.mu.Unlock()
	if c != nil {
		c.CopyLogs(ctx, &b)
	}
	if toTestLog {
		l.logf("%s", &b)
	}
	if !l.temp {
		if err := os.WriteFile(filepath.Join(l.Dir, "explained"), []byte(b.String()), 0o644); err != nil {
			l.logf("%v", err)
		}
	}
}

// waitTimeout bounds steps that are quick unless something is broken.
const waitTimeout = 30 * time.Second

// Long is how long something may take on this lab's hosts that takes d at most on AMD ones.
func (l *Lab) Long(d time.Duration) time.Duration {
	longest := d
	for _, h := range l.hosts {
		longest = max(longest, h.options.CPU.Long(d))
	}
	return longest
}

// counted reports whether QEMU counts instructions for the hosts' clocks. Bochs has its own clock.
func (l *Lab) counted() bool {
	return !l.options.RealTime && !artifacts.Nested() && !slices.ContainsFunc(l.hosts, func(h *Host) bool { return !h.options.CPU.quick() })
}
