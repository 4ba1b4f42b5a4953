// Package process starts, confines and communicates with the data-plane processes of a host's guests, and finds them
// again after a daemon restart.
//
// A process runs in its own session and outlives the daemon. Only the kernel is trusted to report its exit: by the exit
// status to the daemon that started it, and by a pidfd to a later one. What a process reports about itself is shown to
// users and guides the daemon, but grants no rights. Package reconcile decides whether a process is wanted.
package process

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/encryption"
)

const (
	connectInterval     = 20 * time.Millisecond
	logsKept            = 5
	maxExitMessageBytes = 4096 // tail of the log that is searched for the exit message
	CodeUnknown         = -1
	sendTimeout         = 5 * time.Second
	configSuffix        = ".json"
	socketSuffix        = ".sock"
	agentSuffix         = ".qga" // no longer than socketSuffix, whose path length is checked
	processSuffix       = ".log"
)

// Process is the daemon's handle for a data-plane process. It is safe for concurrent use.
type Process struct {
	Guest     string
	ProcessID raftstate.ProcessID
	path      string // of its configuration
	log       *zap.Logger
	events    func(any) // notifies the supervisor; never blocks for long
	journal   string
	argv      []string // start of its command line, reused for its event writer
	Started   time.Time
	spec      raftstate.Spec // at its start; zero if unknown
	Resumes   raftstate.Term // the suspension whose image it was started to read, or 0

	fullBackup    atomic.Value              // the ipc.FullBackup of the last freeze
	shutdownAsked atomic.Pointer[time.Time] // when the guest agent was asked to shut down, or nil

	mu       sync.Mutex
	proc     *os.Process // backed by a pidfd, so PID reuse is harmless
	hello    *ipc.Hello
	status   *ipc.Status
	statusAt time.Time
	// protected is true once it has been part of a protected pair.
	protected bool
	conn      *ipc.Conn
	// controlClosed is true if its control socket exists, but refuses connections.
	controlClosed bool
	// State to send to the process. Only the newest assignment and peer are kept.
	assignment      *raftstate.Assignment
	peer            *ipc.Peer
	commands        []ipc.Message
	answers         []ipc.Answer
	dump            dump
	encryptTo       encryption.PublicKey
	backup          backup
	eventWriterSent time.Time
	drives          [raftstate.MaxDrives]drive
	hanging         *time.Timer // ends an injected hang; nil if there is none
	killed          time.Time   // time of the first Kill, or zero
	wakeup          chan struct{}

	exited chan struct{}
	Code   int // exit code; valid once exited is closed

	recentBackups []ipc.BackupOutcome // guarded by mu
}

// Events for the code that started or adopted a process.
type (
	// Ready is posted when a control connection is established.
	Ready struct{ Process *Process }
	// Reported is posted when the process has sent a new status or Hello.
	Reported struct{ Process *Process }
	// Proposed is posted when the process wants a command proposed to Raft.
	Proposed struct {
		Process *Process
		Command raftstate.Command
	}
	// Exited is posted when the kernel reports the process's exit.
	Exited struct{ Process *Process }
)

func newProcess(argv []string, cfg ipc.ProcessConfig, path string, log *zap.Logger, events func(any)) *Process {
	return &Process{
		Guest: cfg.Guest, ProcessID: cfg.ProcessID, path: path, events: events, argv: argv, spec: cfg.Spec, journal: cfg.Journal, Resumes: cfg.Resumes,
		log:    log.With(zap.String("guest", cfg.Guest), zap.Stringer("process", cfg.ProcessID)),
		wakeup: make(chan struct{}, 1), exited: make(chan struct{}), Started: modTime(path),
	}
}

// killTimeout is how long a killed process may take to exit before it counts as unkillable.
const killTimeout = time.Minute

// Unkillable reports whether the process has survived a kill for killTimeout. It is then blocked in the kernel, for
// example on an unresponsive disk.
func (p *Process) Unkillable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasExited() && !p.killed.IsZero() && time.Since(p.killed) > killTimeout
}

func (p *Process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Kill sends SIGKILL to the process.
func (p *Process) Kill() {
	p.mu.Lock()
	if p.killed.IsZero() {
		p.killed = time.Now()
	}
	p.mu.Unlock()
	if err := p.proc.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.log.Error("kill the process", zap.Error(err))
	}
}

// Ready reports whether the process has sent its Hello to this daemon.
func (p *Process) Ready() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hello != nil
}

// WasProtected reports whether the process has been part of a protected pair.
func (p *Process) WasProtected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.protected
}

// LastReport returns the process's latest Hello and Status. The result is false before the first status.
func (p *Process) LastReport() (ipc.Hello, ipc.Status, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var h ipc.Hello
	var s ipc.Status
	if p.hello != nil {
		h = *p.hello
	}
	if p.status != nil {
		s = *p.status
	}
	return h, s, p.status != nil
}

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.exited }

// PID returns the process ID.
func (p *Process) PID() int { return p.proc.Pid }

// agentSocket returns the path of the guest agent's socket.
func (p *Process) agentSocket() string { return strings.TrimSuffix(p.path, configSuffix) + agentSuffix }

// SignOfLife returns a value that changes with every status report. It also changes during an injected hang.
func (p *Process) SignOfLife() any {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hanging != nil {
		return time.Now()
	}
	return p.status
}

// LogPath returns the path of the process's log.
func (p *Process) LogPath() string {
	return p.path[:len(p.path)-len(configSuffix)] + processSuffix
}

// Supports reports whether the process has a command or feature that the first release lacked.
func (p *Process) Supports(capability string) bool {
	hello, _, _ := p.LastReport()
	return slices.Contains(hello.Capabilities, capability)
}

// Hang stops the process for d, so that an operator can test a failover.
func (p *Process) Hang(d time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.proc.Signal(unix.SIGSTOP); err != nil {
		return fmt.Errorf("stop the process: %w", err)
	}
	if p.hanging != nil {
		p.hanging.Stop()
	}
	p.hanging = time.AfterFunc(d, p.Resume)
	return nil
}

// Resume ends a Hang early.
func (p *Process) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hanging == nil {
		return
	}
	p.hanging.Stop()
	p.hanging = nil
	if err := p.proc.Signal(unix.SIGCONT); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.log.Error("resume the process", zap.Error(err))
	}
}
