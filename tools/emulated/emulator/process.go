package emulator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// ErrPower means that a command's machine has powered off.
var ErrPower = errors.New("the emulated host is powered off")

// ExitError reports that a command exited with a nonzero code.
type ExitError struct {
	Argv   []string
	Code   int // 128 or more if killed by a signal
	Stderr string
}

func (e *ExitError) Error() string {
	return fmt.Sprintf("%s: exit code %d: %s", strings.Join(e.Argv, " "), e.Code, strings.TrimSpace(e.Stderr))
}

// Command is a command to run in the machine.
type Command struct {
	Argv   []string
	Dir    string
	Env    []string // added to the default PATH and HOME
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
}

// Process is a command that is running in the machine.
type Process struct {
	m         *Machine
	id        uint64
	argv      []string
	out, errs *control.Queue
	drained   sync.WaitGroup
	done      chan struct{}
	code      int
	failure   string
}

// Start starts a command.
func (m *Machine) Start(c Command) (*Process, error) {
	p := &Process{m: m, argv: c.Argv, out: control.NewQueue(), errs: control.NewQueue(), done: make(chan struct{})}
	m.mu.Lock()
	if m.jobs == nil {
		m.mu.Unlock()
		return nil, fmt.Errorf("%s on %s: %w", c.Argv[0], m.Name, ErrPower)
	}
	m.next++
	p.id = m.next
	m.jobs[p.id] = p
	m.mu.Unlock()
	for q, w := range map[*control.Queue]io.Writer{p.out: c.Stdout, p.errs: c.Stderr} {
		if w == nil {
			w = io.Discard
		}
		p.drained.Go(func() { _ = q.Drain(w) })
	}
	if err := m.send(&control.Message{ID: p.id, Kind: control.Start, Command: &control.Command{Argv: c.Argv, Dir: c.Dir, Env: c.Env}}); err != nil {
		return nil, err
	}
	go p.feed(c.Stdin)
	return p, nil
}

// feed sends the process's standard input.
func (p *Process) feed(in io.Reader) {
	b := make([]byte, control.ChunkBytes)
	for in != nil {
		n, err := in.Read(b)
		if n > 0 && p.m.send(&control.Message{ID: p.id, Kind: control.Input, Data: b[:n]}) != nil {
			return
		}
		if err != nil {
			break
		}
	}
	_ = p.m.send(&control.Message{ID: p.id, Kind: control.Input})
}

func (p *Process) end(code int, failure string) {
	p.code, p.failure = code, failure
	p.out.Close()
	p.errs.Close()
	close(p.done)
}

// Kill sends SIGKILL to the process's group.
func (p *Process) Kill() { p.signal(unix.SIGKILL) }

// Terminate sends SIGTERM to the process's group.
func (p *Process) Terminate() { p.signal(unix.SIGTERM) }

func (p *Process) signal(s unix.Signal) {
	_ = p.m.send(&control.Message{ID: p.id, Kind: control.Kill, Code: int(s)}) // fails only if the machine is gone
}

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits for the process to exit, and kills it if ctx is done first. The error is an *ExitError without Stderr,
// wraps ErrPower or ctx's error, or describes why the command could not be run.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("%s on %s: %w", strings.Join(p.argv, " "), p.m.Name, ctx.Err())
	}
	p.drained.Wait()
	switch {
	case p.failure == ErrPower.Error():
		return fmt.Errorf("%s on %s: %w", strings.Join(p.argv, " "), p.m.Name, ErrPower)
	case p.failure != "":
		return fmt.Errorf("%s on %s: %s", strings.Join(p.argv, " "), p.m.Name, p.failure)
	case p.code != 0:
		return &ExitError{Argv: p.argv, Code: p.code}
	}
	return nil
}

// Run starts a command and waits for it.
func (m *Machine) Run(ctx context.Context, c Command) error {
	p, err := m.Start(c)
	if err != nil {
		return err
	}
	return p.Wait(ctx)
}

// Exec runs a command and returns its standard output.
func (m *Machine) Exec(ctx context.Context, stdin io.Reader, argv ...string) (string, error) {
	var out, errs bytes.Buffer
	err := m.Run(ctx, Command{Argv: argv, Stdin: stdin, Stdout: &out, Stderr: &errs})
	if exit, ok := errors.AsType[*ExitError](err); ok {
		exit.Stderr = errs.String()
	}
	return out.String(), err
}

// Put copies a local file into the emulated machine, with its permissions.
func (m *Machine) Put(ctx context.Context, remote, local string) error {
	f, err := os.Open(local)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = m.Exec(ctx, f, control.Put, remote, fmt.Sprintf("%o", info.Mode().Perm()))
	return err
}

// Get copies a file from the emulated machine to a local path.
func (m *Machine) Get(ctx context.Context, remote, local string) error {
	f, err := os.Create(local)
	if err != nil {
		return err
	}
	return errors.Join(m.Run(ctx, Command{Argv: []string{control.Get, remote}, Stdout: f}), f.Close())
}
