// Package emulator runs machines with a software-emulated CPU that supports virtualization. A machine boots a kernel
// and an initial RAM disk with the agent, and is operated through the agent's control channel.
package emulator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/netns"
	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// Spec describes a machine.
type Spec struct {
	Name    string
	Backend Backend
	Kernel  string // image
	Initrd  string // contains the agent and the Backend's drivers
	// CPUs should be 1. Two are slower, make the kernel distrust the TSC, and are unreliable: guests mirrored between
	// such hosts have hung or crashed (QEMU 10.0, occasionally even with the lab's patches).
	CPUs      int
	MemoryMiB int // capped at what the Backend supports
	Nodes     int // NUMA nodes, which share CPUs and memory equally; QEMU only
	Disks     []Disk
	NICs      []NIC
	Console   string // file to which the serial console is appended
	// Counted makes the machine's clock count instructions, one per nanosecond, instead of real time. Measurements then
	// resemble one slow core, regardless of other load on this machine. The machine then has one CPU.
	Counted bool
	// Shift makes QEMU count 1<<Shift nanoseconds per instruction.
	Shift int
	// Batch tunes a QEMU machine for throughput, at the cost of some milliseconds of latency. Benchmarks don't use it.
	Batch bool
	// Arguments are passed to the machine's init process.
	Arguments []string
	// Switches is the network namespace of the NICs' tap devices; nil if there are none.
	Switches *netns.Namespace
}

// Disk is a disk of a machine. When the emulator is killed, unflushed writes may be lost, as in a real power cut.
type Disk struct {
	File, Format string
	Serial       string
	ReadOnly     bool
}

// NIC is a network interface on a tap device, or on the emulator's user-mode network if Tap is nil.
type NIC struct {
	Tap *os.File
	MAC string
}

// Backend is a kind of emulator. It also describes the hardware of its machines.
type Backend interface {
	// Drivers returns the kernel modules that a machine needs for its devices and for virtualization.
	Drivers(s Spec) []string
	// DiskFormat returns the format of writable disks.
	DiskFormat() string
	// Port returns the name under which the agent finds the control channel (control.Setup).
	Port() string
	// BootTimeout returns how long a machine may take from power-on to the agent's first message, excluding the time
	// that the emulator waits for a CPU.
	BootTimeout() time.Duration
	// ParallelCPUs returns how many CPUs of a machine can run in parallel by an instruction-counting clock
	// (Spec.Counted).
	ParallelCPUs() int

	// Launch powers a machine on. It must start the emulator with StartProcess.
	Launch(s Spec) (*Launched, error)
}

// Launched is a running emulator.
type Launched struct {
	Cmd  *exec.Cmd
	Conn net.Conn // the control channel
	// Stderr returns the emulator's error messages. Call it only after the emulator has exited.
	Stderr func() string

	monitor *monitor // nil if the emulator has none
}

// ErrHung means that a machine did not boot within its Backend's BootTimeout.
var ErrHung = errors.New("the emulated host hung during boot")

// Machine is a running machine.
type Machine struct {
	Name string
	// Booted is how long the boot took.
	Booted time.Duration

	cmd     *exec.Cmd
	conn    *control.Conn
	rawConn net.Conn
	gone    chan struct{} // closed when the emulator has exited and all commands have been ended

	monitor *monitor // nil if the emulator has none

	mu   sync.Mutex
	next uint64
	jobs map[uint64]*Process // nil once the machine is gone
}

// starter runs functions on a thread that lives as long as this process, because Pdeathsig fires when the thread that
// forked the child exits.
var starter = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// StartProcess starts an emulator that dies with this process. The emulator gets its own session: Linux divides CPU
// time between sessions, and under other load, machines that shared one would be too slow for each other's timeouts. A
// process with the lowest priority should get only spare CPU time, so its emulators stay in its session.
func StartProcess(cmd *exec.Cmd) error {
	const lowest = 1                                      // the system call's value for a niceness of 19
	priority, _ := unix.Getpriority(unix.PRIO_PROCESS, 0) // cannot fail for the calling process
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setsid: priority != lowest}
	// Huge pages for the emulator's heap, where its lookup tables are.
	cmd.Env = append(cmd.Environ(), "GLIBC_TUNABLES=glibc.malloc.hugetlb=1")
	failed := make(chan error, 1)
	starter() <- func() { failed <- cmd.Start() }
	return <-failed
}

// PowerOn is like Start, but logs and retries once if the boot hangs, because the emulator can lose an interrupt.
func PowerOn(ctx context.Context, s Spec, logf func(format string, a ...any)) (*Machine, error) {
	m, err := Start(ctx, s)
	if errors.Is(err, ErrHung) {
		logf("%v; retrying", err)
		m, err = Start(ctx, s)
	}
	return m, err
}

// Start powers a machine on and waits until its agent is ready. ctx bounds the boot, not the machine's lifetime.
func Start(ctx context.Context, s Spec) (*Machine, error) {
	began := time.Now()
	l, err := s.Backend.Launch(s)
	if err != nil {
		return nil, fmt.Errorf("start the emulator of %s: %w", s.Name, err)
	}
	m := &Machine{Name: s.Name, cmd: l.Cmd, rawConn: l.Conn, monitor: l.monitor, conn: control.NewConn(l.Conn), gone: make(chan struct{}), jobs: make(map[uint64]*Process)}
	ready := make(chan error, 1)
	go m.listen(ready)
	limit, hangs := s.Backend.BootTimeout(), make(chan struct{})
	starting, started := context.WithCancel(ctx)
	defer started()
	go func() {
		if hung(starting, limit, func() time.Duration { return cpuWait(l.Cmd.Process.Pid) }) {
			close(hangs)
		}
	}()
	select {
	case err = <-ready:
	case <-hangs:
		err = fmt.Errorf("%w (%s)", ErrHung, limit)
	case <-ctx.Done():
		err = ctx.Err()
	}
	m.Booted = time.Since(began)
	if err != nil {
		m.PowerCut()
		return nil, fmt.Errorf("start %s: %w %s", s.Name, err, l.Stderr())
	}
	return m, nil
}

// listen serves the control channel until the emulator exits.
func (m *Machine) listen(ready chan<- error) {
	first := true
	for {
		msg, err := m.conn.Receive()
		if err != nil {
			break
		}
		if msg.Kind == control.Ready {
			first = false
			if msg.Error != "" {
				ready <- errors.New(msg.Error)
			} else {
				ready <- nil
			}
			continue
		}
		m.mu.Lock()
		p := m.jobs[msg.ID]
		m.mu.Unlock()
		if p == nil {
			continue
		}
		switch msg.Kind {
		case control.Output:
			p.out.Put(msg.Data)
		case control.ErrorOutput:
			p.errs.Put(msg.Data)
		case control.Exit:
			p.end(msg.Code, msg.Error)
			m.mu.Lock()
			delete(m.jobs, msg.ID)
			m.mu.Unlock()
		}
	}
	m.rawConn.Close()
	if m.monitor != nil {
		m.monitor.conn.Close()
	}
	// The agent is gone, but the emulator may still be running.
	_ = m.cmd.Process.Kill()
	_ = m.cmd.Wait()
	if first {
		ready <- fmt.Errorf("the emulator exited: %s", m.cmd.ProcessState)
	}
	m.mu.Lock()
	jobs := m.jobs
	m.jobs = nil
	m.mu.Unlock()
	for _, p := range jobs {
		p.end(-1, ErrPower.Error())
	}
	close(m.gone)
}

// PowerCut kills the emulator and waits until it has exited.
func (m *Machine) PowerCut() {
	_ = m.cmd.Process.Kill()
	<-m.gone
}

// PowerOff makes the machine sync its disks and power off.
func (m *Machine) PowerOff(ctx context.Context) error {
	if err := m.send(&control.Message{Kind: control.Start, Command: &control.Command{Argv: []string{control.PowerOff}}}); err != nil {
		return err
	}
	select {
	case <-m.gone:
		return nil
	case <-ctx.Done():
		m.PowerCut()
		return fmt.Errorf("%s did not power off: %w", m.Name, ctx.Err())
	}
}

// Freeze stops the machine as if it hung. Its clock keeps running.
func (m *Machine) Freeze() error { return m.cmd.Process.Signal(unix.SIGSTOP) }

// Thaw resumes a frozen machine.
func (m *Machine) Thaw() error { return m.cmd.Process.Signal(unix.SIGCONT) }

// SlowDisk limits a disk, counted from 0, to the given number of writes per second. 0 removes the limit.
func (m *Machine) SlowDisk(disk, writes int) error {
	if m.monitor == nil {
		return fmt.Errorf("%s: its emulator has no disk throttling", m.Name)
	}
	if err := m.monitor.slowDisk(disk, writes); err != nil {
		return fmt.Errorf("%s: throttle disk %d to %d writes per second: %w", m.Name, disk, writes, err)
	}
	return nil
}

// Gone returns a channel that is closed when the machine has powered off.
func (m *Machine) Gone() <-chan struct{} { return m.gone }

func (m *Machine) send(msg *control.Message) error {
	if err := m.conn.Send(msg); err != nil {
		return fmt.Errorf("%s: %w: %w", m.Name, ErrPower, err)
	}
	return nil
}
