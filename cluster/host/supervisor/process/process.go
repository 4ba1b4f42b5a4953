// Package process starts the data-plane processes of a host's guests, shuts them in, talks to them, and finds them again after the daemon was
// restarted.
//
// A process has a session of its own and outlives the daemon. That it has ended the kernel alone says: by its exit status to the daemon that has
// started it, and by a descriptor (pidfd) to a later one. What a process says of itself is shown to people and steers the daemon, but entitles to
// nothing. Whether a process is wanted is decided elsewhere (package plan).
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
	connectEvery  = 20 * time.Millisecond
	logsKept      = 5
	lastWordsMax  = 4096 // bytes of a process's log in which they are looked for
	CodeUnknown   = -1
	sendTimeout   = 5 * time.Second
	configSuffix  = ".json"
	socketSuffix  = ".sock"
	agentSuffix   = ".qga" // not longer than socketSuffix, whose path is checked
	processSuffix = ".log"
)

// Process is a data-plane process as the daemon sees it. Its methods may be called from any goroutine.
type Process struct {
	Guest     string
	ProcessID raftstate.ProcessID
	path      string // of its configuration
	log       *zap.Logger
	events    func(any) // to the supervisor; never blocks for long
	journal   string
	program   []string       // its command, for its event writer
	Began     time.Time      // it was started then
	spec      raftstate.Spec // with which it was started; its zero value: nobody knows
	Resumes   raftstate.Term // the suspension whose image it was started to read; 0: none

	fullBackup    atomic.Value              // the ipc.FullBackup of the last freeze
	shutdownAsked atomic.Pointer[time.Time] // when the guest's agent was told to shut it down; nil: never

	mu       sync.Mutex
	proc     *os.Process // by a descriptor, so that a number that was given away does no harm
	hello    *ipc.Hello
	status   *ipc.Status
	statusAt time.Time
	// protected: it has been half of a protected pair
	protected bool
	conn      *ipc.Conn
	// What it is to be told, each the newest of its kind.
	assignment      *raftstate.Assignment
	peer            *ipc.Peer
	orders          []ipc.Message
	answers         []ipc.Answer
	dump            dump
	encryptTo       encryption.PublicKey
	backup          backup
	eventWriterSent time.Time
	drives          [raftstate.MaxDrives]drive
	hanging         *time.Timer // ends the hang that an operator has ordered; nil: there is none
	killed          time.Time   // first; zero: it was not
	poke            chan struct{}

	exited chan struct{}
	Code   int // valid after exited

	recentBackups []ipc.BackupOutcome // guarded by mu
}

// What happens to a process, for whoever has started or adopted it.
type (
	// Ready: a conversation with it has begun.
	Ready struct{ Process *Process }
	// Said: it has told something new of itself.
	Said struct{ Process *Process }
	// Asks: it wants a command to be proposed to the cluster.
	Asks struct {
		Process *Process
		Command raftstate.Command
	}
	// Ended: it has ended, by the kernel's word.
	Ended struct{ Process *Process }
)

func newProcess(program []string, cfg ipc.ProcessConfig, path string, log *zap.Logger, events func(any)) *Process {
	return &Process{
		Guest: cfg.Guest, ProcessID: cfg.ProcessID, path: path, events: events, program: program, spec: cfg.Spec, journal: cfg.Journal, Resumes: cfg.Resumes,
		log:  log.With(zap.String("guest", cfg.Guest), zap.Stringer("process", cfg.ProcessID)),
		poke: make(chan struct{}, 1), exited: make(chan struct{}), Began: modified(path),
	}
}

// unkillable is how long a process that was killed may take to end before nobody should wait for it.
const unkillable = time.Minute

// Unkillable says that the process was killed and lives on: it waits in the kernel, as for a disk that does not answer.
func (p *Process) Unkillable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasEnded() && !p.killed.IsZero() && time.Since(p.killed) > unkillable
}

func (p *Process) hasEnded() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Kill ends the process at once.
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

// Ready reports whether the process has said hello to this daemon.
func (p *Process) Ready() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hello != nil
}

// WasProtected reports that the process has been half of a protected pair.
func (p *Process) WasProtected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.protected
}

// Said returns what the process has told of itself last. It is false before the first status.
func (p *Process) Said() (ipc.Hello, ipc.Status, bool) {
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

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.exited }

// PID is the process's number.
func (p *Process) PID() int { return p.proc.Pid }

// agentSocket leads to the agent in the guest.
func (p *Process) agentSocket() string { return strings.TrimSuffix(p.path, configSuffix) + agentSuffix }

// SignOfLife changes whenever the process has told something of itself. It also changes while the process stands still by an operator's order.
func (p *Process) SignOfLife() any {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hanging != nil {
		return time.Now()
	}
	return p.status
}

// LogPath is the file with the process's log.
func (p *Process) LogPath() string {
	return p.path[:len(p.path)-len(configSuffix)] + processSuffix
}

// Follows reports whether a process knows an order that the first release did not have.
func (p *Process) Follows(order string) bool {
	hello, _, _ := p.Said()
	return slices.Contains(hello.Follows, order)
}

// Hang has the process stand still for a time, as an operator's test of a takeover does.
func (p *Process) Hang(d time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.proc.Signal(unix.SIGSTOP); err != nil {
		return fmt.Errorf("stop the process: %w", err)
	}
	if p.hanging != nil {
		p.hanging.Stop()
	}
	p.hanging = time.AfterFunc(d, p.GoOn)
	return nil
}

// GoOn has a process go on that stands still by Hang.
func (p *Process) GoOn() {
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
