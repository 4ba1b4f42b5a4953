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
	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// ErrNoFork means that a process can't be forked. Such processes exist before level 3.
var ErrNoFork = errors.New("the replica's process runs an earlier version, which can't be forked: upgrade it with `pollux guest renew`")

const (
	// maxForkTextBytes limits each text that a fork's process reports.
	maxForkTextBytes = 400
	// maxForkLogLines limits how many output lines other than states, such as a crash trace, go to the daemon's log.
	maxForkLogLines = 40
)

// Fork is a process that runs a fork of a replica in its own network namespace. It exits when the daemon or the
// replica's process does, and has no files.
type Fork struct {
	// Network is its network namespace.
	Network *os.File

	cmd     *exec.Cmd
	stdin   io.Closer // closing it ends the process
	started chan struct{}
	exited  chan struct{}

	mu    sync.Mutex
	state ipc.ForkState
}

// Fork starts a fork of a replica's process. It fills in c.Process, with the guest's current devices and media from
// now. The caller must call Close.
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
	if own.Confine.User != 0 { // as the guest's user it could exhaust the replica's thread limit
		c.Process.Confine.User, c.Process.Confine.Group = h.cfg.DataPlane.FirstUser+forkUser, 0
	}
	origin, socket, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	f, err := startFork(of.argv, c, of.log, socket)
	if err != nil {
		origin.Close()
		return nil, err
	}
	of.sendWithSocket(ipc.Command{Kind: ipc.CommandFork, Fork: &c.Limits}, origin)
	return f, nil
}

// Peer places a fork in a network that it shares with others.
type Peer struct {
	Number  int      // unique among them, from 0 to 254
	Network *os.File // the namespace
}

// BootFork starts a fork that boots from disks, which this process serves. c.Process must have the guest's name, spec
// and firmware. The caller must call Close.
func (h *Host) BootFork(c ipc.ForkConfig, peer Peer, disks []*io.SectionReader) (f *Fork, err error) {
	p, settings := &c.Process, h.cfg.DataPlane
	p.NetNS, p.Confine = ipc.ForkNetwork, ipc.Confinement{Mode: settings.Confine, Without: settings.Without}
	for i := range p.Spec.Nets {
		p.Taps = append(p.Taps, fmt.Sprintf("g%d-%s", peer.Number, ipc.ForkTap(i)))
	}
	if !p.Confine.Off() {
		p.Confine.User, p.Confine.Strict = settings.FirstUser+firstPeerUser+uint32(peer.Number), settings.Strict
		if p.Confine.Root, err = h.confiner.root(); err != nil {
			return nil, err
		}
	}
	origin, socket, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	if f, err = startFork(dataPlaneArgv(h.cfg), c, h.log.With(zap.String("guest", p.Guest)), socket, peer.Network); err != nil {
		origin.Close()
		return nil, err
	}
	go func() {
		defer origin.Close()
		forkwire.ServeDisks(origin, disks)
	}()
	return f, nil
}

// startFork passes files from the descriptor ipc.ForkSocket on.
func startFork(argv []string, c ipc.ForkConfig, log *zap.Logger, files ...*os.File) (*Fork, error) {
	cmd := exec.Command(argv[0], append(slices.Clone(argv[1:]), ipc.ForkSubcommand)...)
	cmd.ExtraFiles = files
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
		return nil, fmt.Errorf("start the fork's process in a network namespace of its own: %w", err)
	}
	f := &Fork{cmd: cmd, stdin: in, started: make(chan struct{}), exited: make(chan struct{})}
	f.Network, err = os.Open(fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid)) // the PID can't be reused before Wait
	go f.readStates(out, log)
	if err != nil {
		f.Close()
		return nil, err
	}
	go func() { _ = json.NewEncoder(in).Encode(c) }() // if this fails, the process has exited, and that is reported
	return f, nil
}

// readStates reads the process's output until it exits.
func (f *Fork) readStates(out io.Reader, log *zap.Logger) {
	defer close(f.exited)
	running, others := sync.OnceFunc(func() { close(f.started) }), 0
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var s ipc.ForkState
		if json.Unmarshal(lines.Bytes(), &s) != nil {
			if others++; others <= maxForkLogLines {
				log.Warn("output of a fork's process", zap.String("line", textfmt.Short(lines.Text(), maxForkTextBytes)))
			}
			continue
		}
		s.ExitReason, s.Confinement = textfmt.Short(s.ExitReason, maxForkTextBytes), textfmt.Short(s.Confinement, maxForkTextBytes)
		s.Comparison.Reason = textfmt.Short(s.Comparison.Reason, maxForkTextBytes)
		if !slices.Contains([]string{ipc.Same, ipc.Different, ipc.Incomplete}, s.Comparison.Outcome) {
			s.Comparison.Outcome = ""
		}
		f.mu.Lock()
		f.state = s
		f.mu.Unlock()
		if s.Running {
			running()
		}
	}
	_ = f.cmd.Process.Kill() // it has already exited, unless a line was too long
	err := f.cmd.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.ExitReason == "" {
		f.state.ExitReason = fmt.Sprintf("the fork's process has exited (%v)", err)
	}
}

// State returns the fork's latest state. After its exit, ExitReason is set.
func (f *Fork) State() ipc.ForkState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// Started returns a channel that is closed when the fork's vCPUs run.
func (f *Fork) Started() <-chan struct{} { return f.started }

// Done returns a channel that is closed when the process has exited.
func (f *Fork) Done() <-chan struct{} { return f.exited }

// Close kills the process without waiting for it.
func (f *Fork) Close() {
	_ = f.cmd.Process.Kill() // it may have exited
	f.stdin.Close()
	f.Network.Close()
}
