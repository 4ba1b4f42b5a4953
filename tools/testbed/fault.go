package testbed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a process of a machine.
type Process struct {
	PID    int // in the session's PID namespace
	NSPID  int // in the machine's PID namespace
	Parent int // in the session's PID namespace
	Argv   []string
}

// Processes lists the machine's processes, the init process first.
func (m *Machine) Processes() ([]Process, error) {
	k := m.running()
	if k == nil {
		return nil, nil
	}
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var found []Process
	for _, dir := range dirs {
		if ns, err := os.Readlink(dir + "/ns/pid"); err != nil || ns != k.pidns {
			continue
		}
		p := Process{}
		p.PID, _ = strconv.Atoi(filepath.Base(dir))
		argv := commandLine(dir)
		if argv == "" {
			continue // exited, or a zombie
		}
		p.Argv = strings.Split(strings.TrimSuffix(argv, "\x00"), "\x00")
		status, err := os.ReadFile(dir + "/status")
		if err != nil {
			continue
		}
		for line := range strings.SplitSeq(string(status), "\n") {
			switch f := strings.Fields(line); {
			case len(f) > 1 && f[0] == "NSpid:":
				p.NSPID, _ = strconv.Atoi(f[len(f)-1])
			case len(f) > 1 && f[0] == "PPid:":
				p.Parent, _ = strconv.Atoi(f[1])
			}
		}
		found = append(found, p)
	}
	slices.SortFunc(found, func(x, y Process) int { return x.NSPID - y.NSPID })
	return found, nil
}

// commandLine returns the command line of the process with this /proc directory. A new process briefly has none, even
// after its parent has seen the exec succeed. No event marks the change, so it polls.
func commandLine(dir string) string {
	for until := time.Now().Add(waitTimeout); time.Now().Before(until); time.Sleep(time.Millisecond) {
		argv, err := os.ReadFile(dir + "/cmdline")
		if err != nil || len(argv) > 0 {
			return string(argv)
		}
		stat, err := os.ReadFile(dir + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			break
		}
	}
	return ""
}

// Signal sends a signal to one process of the machine. nsPID is its PID in the machine.
func (m *Machine) Signal(nsPID int, s unix.Signal) error {
	fd, err := m.signal(nsPID, s)
	if err == nil {
		unix.Close(fd)
	}
	return err
}

// signal is like Signal, but also returns a pidfd of the process.
func (m *Machine) signal(nsPID int, s unix.Signal) (int, error) {
	processes, err := m.Processes()
	if err != nil {
		return -1, err
	}
	i := slices.IndexFunc(processes, func(p Process) bool { return p.NSPID == nsPID })
	if i < 0 {
		return -1, fmt.Errorf("machine %s has no process %d", m.Name, nsPID)
	}
	fd, err := unix.PidfdOpen(processes[i].PID, 0)
	if err != nil {
		return -1, fmt.Errorf("%s to process %d of machine %s: %w", unix.SignalName(s), nsPID, m.Name, err)
	}
	if err := unix.PidfdSendSignal(fd, s, nil, 0); err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("%s to process %d of machine %s: %w", unix.SignalName(s), nsPID, m.Name, err)
	}
	return fd, nil
}

// Kill kills one process of the machine and waits until it is dead. nsPID is its PID in the machine.
func (m *Machine) Kill(ctx context.Context, nsPID int) error {
	fd, err := m.signal(nsPID, unix.SIGKILL)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for ctx.Err() == nil {
		// A pidfd becomes readable when its process is dead.
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 100)
		if n > 0 {
			return nil
		}
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("wait for process %d to exit: %w", nsPID, err)
		}
	}
	return fmt.Errorf("process %d of machine %s did not exit: %w", nsPID, m.Name, ctx.Err())
}

// Freeze stops all processes of the machine with SIGSTOP, and waits until none is running.
func (m *Machine) Freeze(ctx context.Context) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		processes, err := m.Processes()
		if err != nil {
			return err
		}
		running := 0
		// Newest first, so that the data planes stop at once.
		for _, p := range slices.Backward(processes) {
			if !stopped(p.PID) {
				running++
				if err := unix.Kill(p.PID, unix.SIGSTOP); err != nil && !errors.Is(err, unix.ESRCH) {
					return fmt.Errorf("freeze machine %s: process %d: %w", m.Name, p.NSPID, err)
				}
			}
		}
		if running == 0 {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("freeze machine %s: %d processes are still running", m.Name, running)
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// Thaw resumes a frozen machine.
func (m *Machine) Thaw() error {
	processes, err := m.Processes()
	if err != nil {
		return err
	}
	for _, p := range processes {
		if err := unix.Kill(p.PID, unix.SIGCONT); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("thaw machine %s: process %d: %w", m.Name, p.NSPID, err)
		}
	}
	return nil
}

// stopped reports whether all threads of a process are stopped or gone.
func stopped(pid int) bool {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/[0-9]*/stat", pid))
	if err != nil {
		return false
	}
	for _, path := range threads {
		stat, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		// The command name, in parentheses, may contain any character.
		end := bytes.LastIndexByte(stat, ')')
		if end < 0 || end+2 >= len(stat) {
			continue
		}
		if s := stat[end+2]; s != 'T' && s != 'Z' && s != 'X' {
			return false
		}
	}
	return true
}

// Cut is a way to cut a link.
type Cut string

const (
	Silent    Cut = "silent"    // frames are dropped, but the carrier stays up
	Unplugged Cut = "unplugged" // the machine loses the carrier
)

// Cut cuts the machine's links to the given networks, or to all if none are given.
func (m *Machine) Cut(how Cut, networks ...Network) error {
	return m.eachPort(networks, func(p port) error {
		if how == Silent {
			return p.disconnect()
		}
		return p.setUp(false)
	})
}

// Reconnect undoes Cut for the given networks, or for all if none are given.
func (m *Machine) Reconnect(networks ...Network) error {
	return m.eachPort(networks, func(p port) error {
		if err := p.setUp(true); err != nil {
			return err
		}
		return p.connect()
	})
}

func (m *Machine) eachPort(networks []Network, do func(port) error) error {
	for _, p := range m.ports {
		if len(networks) == 0 || slices.Contains(networks, p.network) {
			if err := m.lab.inSwitchNamespace(func() error { return do(p) }); err != nil {
				return err
			}
		}
	}
	return nil
}
