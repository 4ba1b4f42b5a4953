package process

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// ErrNoFork says that a process can't be forked. Before level 3: there are such processes.
var ErrNoFork = errors.New("the replica's process runs an earlier version, which can't be forked: upgrade it with `pollux guest renew`")

const (
	// forkWordsMax bounds a text of a fork's process, in bytes.
	forkWordsMax = 400
	// forkLogLines is how many of its lines the daemon's log gets that are no state: those of a crash.
	forkLogLines = 40
)

// Fork is a process in which a fork of a replica runs, in a network namespace of its own. It ends with the daemon and with the replica's process, and
// has no files.
type Fork struct {
	// Network is its network namespace.
	Network *os.File

	cmd   *exec.Cmd
	leash io.Closer // its standard input
	runs  chan struct{}
	ended chan struct{}

	mu    sync.Mutex
	state ipc.ForkState
}

// Fork starts a fork of a replica's process. c lacks Process, and now has the guest's devices and what is in its drive. Close has to follow.
func (h *Host) Fork(of *Process, c ipc.ForkConfig, now raftstate.Spec) (*Fork, error) {
	own, err := ipc.ReadProcessConfig(of.path)
	if err != nil {
		return nil, err
	}
	c.Process = ipc.ProcessConfig{Guest: own.Guest, Cluster: own.Cluster, Spec: own.Spec, Firmware: own.Firmware, Confine: own.Confine}
	c.Process.Spec.CDROM, c.Process.Spec.Disks, c.Process.Spec.Nets = now.CDROM, now.Disks, now.Nets
	for i := range now.Nets {
		c.Process.Taps = append(c.Process.Taps, ipc.ForkTap(i))
	}
	if own.Confine.User != 0 { // as the guest's user it could use up the threads that the replica may have
		c.Process.Confine.User, c.Process.Confine.Group = h.cfg.DataPlane.FirstUser+forkUser, 0
	}
	origin, socket, err := forkSockets()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	f, err := startFork(of.program, c, socket, of.log)
	if err != nil {
		origin.Close()
		return nil, fmt.Errorf("start the fork's process in a network namespace of its own: %w", err)
	}
	of.orderFork(ipc.Order{Kind: ipc.OrderFork, Fork: &c.Limits}, origin)
	return f, nil
}

func startFork(program []string, c ipc.ForkConfig, socket *os.File, log *zap.Logger) (*Fork, error) {
	cmd := exec.Command(program[0], append(slices.Clone(program[1:]), ipc.ForkCommand)...)
	cmd.ExtraFiles = []*os.File{socket}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	if c.Process.Confine.Root != "" {
		cmd.SysProcAttr.Unshareflags = processNamespaces
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	f := &Fork{cmd: cmd, leash: in, runs: make(chan struct{}), ended: make(chan struct{})}
	f.Network, err = os.Open(fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid)) // before it is waited for, the number is its own
	go f.listen(out, log)
	if err != nil {
		f.Close()
		return nil, err
	}
	go func() { _ = json.NewEncoder(in).Encode(c) }() // a process that has ended says why by that
	return f, nil
}

// listen follows the process until its end.
func (f *Fork) listen(out io.Reader, log *zap.Logger) {
	defer close(f.ended)
	running, others := sync.OnceFunc(func() { close(f.runs) }), 0
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var s ipc.ForkState
		if json.Unmarshal(lines.Bytes(), &s) != nil {
			if others++; others <= forkLogLines {
				log.Warn("output of a fork's process", zap.String("line", textfmt.Short(lines.Text(), forkWordsMax)))
			}
			continue
		}
		s.Over, s.Confinement = textfmt.Short(s.Over, forkWordsMax), textfmt.Short(s.Confinement, forkWordsMax)
		s.Comparison.Reason = textfmt.Short(s.Comparison.Reason, forkWordsMax)
		if !slices.Contains([]string{ipc.Same, ipc.Different, ipc.Incomplete}, s.Comparison.Outcome) {
			s.Comparison.Outcome = ""
		}
		f.mu.Lock()
		f.state = s
		f.mu.Unlock()
		if s.Runs {
			running()
		}
	}
	_ = f.cmd.Process.Kill() // it has ended, unless its line was too long
	err := f.cmd.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.Over == "" {
		f.state.Over = fmt.Sprintf("the fork's process has exited (%v)", err)
	}
}

// State is what the fork has said last. Once it has ended, Over says why.
func (f *Fork) State() ipc.ForkState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// Runs is closed when the guest's processors run in the fork.
func (f *Fork) Runs() <-chan struct{} { return f.runs }

// Done is closed when the process has ended.
func (f *Fork) Done() <-chan struct{} { return f.ended }

// Close kills the process, and does not wait for its end.
func (f *Fork) Close() {
	_ = f.cmd.Process.Kill() // it may have ended
	f.leash.Close()
	f.Network.Close()
}
