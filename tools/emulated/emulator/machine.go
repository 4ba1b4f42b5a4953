// Package emulator runs machines whose processor is emulated by software and whose virtualization works: a kernel, an initial RAM disk
// with the agent in it, and the control channel to that.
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

// Spec is a machine.
type Spec struct {
	Name   string
	Make   Make
	Kernel string // image
	Initrd string // with the agent and the Make's drivers
	// CPUs: one. Two are slower, the TSC is then not trusted, and a machine with two can't be relied on: guests that were mirrored between
	// such hosts have hung or crashed (QEMU 10.0, now and then also as the lab mends it).
	CPUs      int
	MemoryMiB int // as much of it as the Make can give
	Nodes     int // NUMA nodes, which share CPUs and memory equally. Only QEMU has them
	Disks     []Disk
	Cards     []Card
	Console   string // file that the serial console is added to
	// Counted has the machine's clock count instructions, one a nanosecond, and not the time that emulating them takes: what
	// is measured in it is as on one slow core, whatever else this machine does. It has one CPU then.
	Counted bool
	// Shift has QEMU count 1<<Shift nanoseconds for an instruction.
	Shift int
	// Batch tunes a QEMU machine for throughput, at the cost of some milliseconds of latency. Benchmarks don't use it.
	Batch bool
	// Arguments are those of the machine's first program.
	Arguments []string
	// Switches is the network namespace in which the cards' taps are; nil: there are none.
	Switches *netns.Namespace
}

// Disk is a disk. The machine's end is the emulator's: what was not flushed may be lost, as on a real power cut.
type Disk struct {
	File, Format string
	Serial       string
	ReadOnly     bool
}

// Card is a network card on a tap, or in a network of the emulator's own where Tap is nil.
type Card struct {
	Tap *os.File
	MAC string
}

// Make is a make of emulator, with all that hosts on its machines must be told of their hardware.
type Make interface {
	// Drivers are the kernel modules that a machine needs for its devices and its virtualization.
	Drivers(s Spec) []string
	// DiskFormat is the format of disks that are written to.
	DiskFormat() string
	// Port is the control channel as the agent finds it (control.Setup).
	Port() string
	// BootLimit is how long a machine may take from power-on to the agent's first word, without what the emulator waits for a processor.
	BootLimit() time.Duration
	// SideBySide is how many processors a machine can have whose clock counts instructions (Spec.Counted), so that by this clock they
	// work at the same time.
	SideBySide() int

	// Launch switches a machine on. The emulator is started by Begin.
	Launch(s Spec) (*Launched, error)
}

// Launched is an emulator that runs.
type Launched struct {
	Cmd  *exec.Cmd
	Wire net.Conn // the control channel
	// Complaints are what it has said against its machine, read once it has ended.
	Complaints func() string

	monitor *monitor // nil: the emulator has none
}

// ErrHung says that a machine's start came to nothing within its Make's BootLimit.
var ErrHung = errors.New("the emulated host hung during boot")

// Machine is a machine that has power.
type Machine struct {
	Name string
	// Booted is how long its start took.
	Booted time.Duration

	cmd  *exec.Cmd
	conn *control.Conn
	wire net.Conn
	gone chan struct{} // closed when the emulator has ended and all commands have been told

	monitor *monitor // nil: the emulator has none

	mu   sync.Mutex
	next uint64
	jobs map[uint64]*Process // nil: the machine is gone
}

// starter is a thread that lives as long as this program: the kernel kills a child when the thread has ended
// that made it.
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

// Begin starts an emulator that ends with this program. It has a session of its own: Linux shares the processors between sessions, and machines
// that had one share together would be too slow for each other's timeouts beside other work. A program that runs with the lowest priority
// is to get only what others leave, so its emulators stay in its session.
func Begin(cmd *exec.Cmd) error {
	const lowest = 1                                      // as the kernel tells it, for a niceness of 19
	priority, _ := unix.Getpriority(unix.PRIO_PROCESS, 0) // a process may ask for its own
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setsid: priority != lowest}
	// Huge pages for the emulator's heap, where its lookup tables are.
	cmd.Env = append(cmd.Environ(), "GLIBC_TUNABLES=glibc.malloc.hugetlb=1")
	failed := make(chan error, 1)
	starter() <- func() { failed <- cmd.Start() }
	return <-failed
}

// PowerOn is Start for machines that are wanted whatever it takes: a start that hangs is tried once more, and tell hears of it. The
// emulator can lose an interrupt.
func PowerOn(ctx context.Context, s Spec, tell func(format string, a ...any)) (*Machine, error) {
	m, err := Start(ctx, s)
	if errors.Is(err, ErrHung) {
		tell("%v; retrying", err)
		m, err = Start(ctx, s)
	}
	return m, err
}

// Start switches a machine on and waits until its agent is ready. ctx bounds the start, not the machine's life.
func Start(ctx context.Context, s Spec) (*Machine, error) {
	began := time.Now()
	l, err := s.Make.Launch(s)
	if err != nil {
		return nil, fmt.Errorf("start the emulator of %s: %w", s.Name, err)
	}
	m := &Machine{Name: s.Name, cmd: l.Cmd, wire: l.Wire, monitor: l.monitor, conn: control.NewConn(l.Wire), gone: make(chan struct{}), jobs: make(map[uint64]*Process)}
	ready := make(chan error, 1)
	go m.listen(ready)
	limit, hangs := s.Make.BootLimit(), make(chan struct{})
	starting, started := context.WithCancel(ctx)
	defer started()
	go func() {
		if hung(starting, limit, func() time.Duration { return waitedForProcessor(l.Cmd.Process.Pid) }) {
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
		return nil, fmt.Errorf("start %s: %w %s", s.Name, err, l.Complaints())
	}
	return m, nil
}

// listen serves the control channel until the emulator's end.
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
		case control.Complain:
			p.errs.Put(msg.Data)
		case control.Exit:
			p.end(msg.Code, msg.Error)
			m.mu.Lock()
			delete(m.jobs, msg.ID)
			m.mu.Unlock()
		}
	}
	m.wire.Close()
	if m.monitor != nil {
		m.monitor.conn.Close()
	}
	// The agent is gone; so is everything else, save for an emulator that was not asked to end.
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

// PowerCut pulls the plug. It returns when the emulator is gone.
func (m *Machine) PowerCut() {
	_ = m.cmd.Process.Kill()
	<-m.gone
}

// PowerOff lets the machine write everything to its disks and switch itself off.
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

// Freeze stops the machine as if it hung; Thaw lets it go on. Its clock goes on meanwhile.
func (m *Machine) Freeze() error { return m.cmd.Process.Signal(unix.SIGSTOP) }

// Thaw is described at Freeze.
func (m *Machine) Thaw() error { return m.cmd.Process.Signal(unix.SIGCONT) }

// SlowDisk has a disk, counted from 0, take at most so many writes a second from now on; 0: as many as it can.
func (m *Machine) SlowDisk(disk, writes int) error {
	if m.monitor == nil {
		return fmt.Errorf("%s: its emulator has no disk throttling", m.Name)
	}
	if err := m.monitor.slowDisk(disk, writes); err != nil {
		return fmt.Errorf("%s: throttle disk %d to %d writes per second: %w", m.Name, disk, writes, err)
	}
	return nil
}

// Gone is closed when the machine has no power any more.
func (m *Machine) Gone() <-chan struct{} { return m.gone }

func (m *Machine) send(msg *control.Message) error {
	if err := m.conn.Send(msg); err != nil {
		return fmt.Errorf("%s: %w: %w", m.Name, ErrPower, err)
	}
	return nil
}
