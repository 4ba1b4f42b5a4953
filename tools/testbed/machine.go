package testbed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/netns"
)

// Machine is a host or the witness.
type Machine struct {
	Name string
	// Number is the last byte of its addresses.
	Number byte
	// Dir holds its configuration, its state and its logs.
	Dir string

	lab   *Lab
	ns    *netns.Namespace
	ports []port

	mu          sync.Mutex
	initProcess *initHandle // nil while the power is off
}

// initHandle is the session's side of a running init process.
type initHandle struct {
	cmd   *exec.Cmd
	pidns string // the PID namespace, which identifies the machine's processes
	in    io.WriteCloser
	out   io.Closer
	dead  chan struct{}

	mu    sync.Mutex
	send  *json.Encoder
	next  int
	tasks map[int]*Task
}

// Task is a process that was started on a machine.
type Task struct {
	started chan error
	done    chan struct{}
	status  string // valid once done is closed
}

// Done returns a channel that is closed when the process has exited.
func (t *Task) Done() <-chan struct{} { return t.done }

// ExitStatus waits for the process to exit, and describes how it did.
func (t *Task) ExitStatus() string {
	<-t.done
	return t.status
}

// PowerOn starts the machine's init process and nothing else. It does not change the links.
func (m *Machine) PowerOn() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.initProcess != nil {
		return fmt.Errorf("machine %s is on already", m.Name)
	}
	cmd := exec.Command(Binary, InitCommand...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS, Setsid: true}
	log, err := os.OpenFile(filepath.Join(m.Dir, "keeper.log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	defer log.Close()
	cmd.Stderr = log
	inR, inW, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	outR, outW, err := os.Pipe()
	if err != nil {
		inR.Close()
		inW.Close()
		return fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	cmd.Stdin, cmd.Stdout = inR, outW
	err = m.ns.Start(cmd)
	inR.Close()
	outW.Close()
	if err != nil {
		inW.Close()
		outR.Close()
		return fmt.Errorf("start machine %s: %w%s", m.Name, err, namespaceHint(err))
	}
	k := &initHandle{cmd: cmd, in: inW, out: outR, send: json.NewEncoder(inW), tasks: make(map[int]*Task), dead: make(chan struct{})}
	if k.pidns, err = os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", cmd.Process.Pid)); err != nil {
		_, _ = cmd.Process.Kill(), cmd.Wait() // cleanup only; err has the cause
		inW.Close()
		outR.Close()
		return fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	m.initProcess = k
	go k.listen(outR)
	return nil
}

// listen reads the init process's responses until it exits.
func (k *initHandle) listen(out io.Reader) {
	decoder := json.NewDecoder(out)
	for {
		var w initResponse
		if err := decoder.Decode(&w); err != nil {
			break
		}
		k.mu.Lock()
		t := k.tasks[w.ID]
		switch {
		case t == nil:
		case w.Failed != "":
			t.started <- errors.New(w.Failed)
			delete(k.tasks, w.ID)
		case w.Ended != "":
			t.status = w.Ended
			close(t.done)
			delete(k.tasks, w.ID)
		default:
			t.started <- nil
		}
		k.mu.Unlock()
	}
	// It was killed, or exited with its session. Wait returns once every process of the machine is gone.
	_ = k.cmd.Wait()
	k.in.Close()
	k.out.Close()
	k.mu.Lock()
	for id, t := range k.tasks {
		t.status = "the machine lost its power"
		select {
		case t.started <- errors.New(t.status):
		default:
		}
		close(t.done)
		delete(k.tasks, id)
	}
	k.tasks = nil
	k.mu.Unlock()
	close(k.dead)
}

// Run starts a command on the machine. Its output goes to the file log in the machine's directory.
func (m *Machine) Run(log string, argv ...string) (*Task, error) {
	k := m.running()
	if k == nil {
		return nil, fmt.Errorf("member %s is off", m.Name)
	}
	t := &Task{started: make(chan error, 1), done: make(chan struct{})}
	k.mu.Lock()
	if k.tasks == nil {
		k.mu.Unlock()
		return nil, fmt.Errorf("member %s is off", m.Name)
	}
	k.next++
	id := k.next
	k.tasks[id] = t
	err := k.send.Encode(initRequest{ID: id, Argv: argv, Log: filepath.Join(m.Dir, log)})
	k.mu.Unlock()
	if err == nil {
		err = <-t.started
	}
	if err != nil {
		return nil, fmt.Errorf("run %s on machine %s: %w", argv[0], m.Name, err)
	}
	return t, nil
}

func (m *Machine) running() *initHandle {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.initProcess
}

// On reports whether the machine is powered on.
func (m *Machine) On() bool { return m.running() != nil }

// PowerOff kills all processes of the machine at once, and waits until they are gone.
func (m *Machine) PowerOff() error {
	m.mu.Lock()
	k := m.initProcess
	m.initProcess = nil
	m.mu.Unlock()
	if k == nil {
		return fmt.Errorf("machine %s is off already", m.Name)
	}
	if err := k.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("power machine %s off: %w", m.Name, err)
	}
	<-k.dead
	return nil
}

// Dial opens a connection from the machine's network namespace.
func (m *Machine) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return m.ns.Dial(ctx, network, address)
}

// Listen listens for TCP connections in the machine's network namespace. The listener survives PowerOff.
func (m *Machine) Listen(address string) (l net.Listener, err error) {
	err = m.ns.Do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	})
	return l, err
}

// Exec runs a command in the machine's network namespace, but as a process of the session, and returns its standard
// output. It is for operator commands.
func (m *Machine) Exec(ctx context.Context, stdin, name string, args ...string) (string, error) {
	return m.ns.Run(ctx, stdin, name, args...)
}
