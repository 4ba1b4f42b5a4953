package hostinit

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// server runs the commands that arrive on the control channel.
type server struct {
	conn *control.Conn
	mu   sync.Mutex
	jobs map[uint64]*job
}

// job is a running command.
type job struct {
	input *control.Queue
	kill  func(unix.Signal)
}

func serve() error {
	setup, err := readSetup()
	if err != nil {
		return err
	}
	port, err := openPort(setup.Port)
	if err != nil {
		return err
	}
	s := &server{conn: control.NewConn(port), jobs: make(map[uint64]*job)}
	ready := &control.Message{Kind: control.Ready}
	if err := setUp(setup); err != nil {
		ready.Error = err.Error()
	}
	if err := s.conn.Send(ready); err != nil {
		return err
	}
	for {
		m, err := s.conn.Receive()
		if err != nil {
			return err
		}
		s.handle(m)
	}
}

// openPort opens the control channel. Reads block, and so occupy a thread.
func openPort(name string) (*os.File, error) {
	if name != control.PortName {
		return openSerial(name)
	}
	device, err := await("virtio-serial port "+name, func() (string, bool) {
		found, _ := filepath.Glob("/sys/class/virtio-ports/*/name")
		for _, f := range found {
			if b, err := os.ReadFile(f); err == nil && strings.TrimSpace(string(b)) == name {
				return filepath.Base(filepath.Dir(f)), true
			}
		}
		return "", false
	})
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/"+device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/%s: %w", device, err)
	}
	return os.NewFile(uintptr(fd), device), nil
}

// openSerial opens a serial port in raw mode.
func openSerial(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/"+name, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/%s: %w", name, err)
	}
	raw := unix.Termios{Cflag: unix.CS8 | unix.CREAD | unix.CLOCAL | unix.B115200, Ispeed: unix.B115200, Ospeed: unix.B115200}
	raw.Cc[unix.VMIN] = 1
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &raw); err != nil {
		return nil, fmt.Errorf("set /dev/%s up: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (s *server) handle(m *control.Message) {
	s.mu.Lock()
	j := s.jobs[m.ID]
	s.mu.Unlock()
	switch {
	case m.Kind == control.Start && m.Command != nil && len(m.Command.Argv) > 0:
		s.start(m.ID, m.Command)
	case j == nil: // the job has already exited
	case m.Kind == control.Input && len(m.Data) == 0:
		j.input.Close()
	case m.Kind == control.Input:
		j.input.Put(m.Data)
	case m.Kind == control.Kill:
		j.kill(unix.Signal(m.Code))
	}
}

func (s *server) start(id uint64, c *control.Command) {
	j := &job{input: control.NewQueue(), kill: func(unix.Signal) {}}
	out := &stream{s.conn, id, control.Output}
	var run func() (int, error)
	switch c.Argv[0] {
	case control.Put:
		run = func() (int, error) { return 0, put(c.Argv[1:], j.input) }
	case control.Get:
		run = func() (int, error) { return 0, get(c.Argv[1:], out) }
	case control.List:
		run = func() (int, error) { return 0, list(c.Argv[1:], out) }
	case control.PowerOff:
		powerOff()
	default:
		cmd := exec.Command(c.Argv[0], c.Argv[1:]...)
		cmd.Dir, cmd.Env = c.Dir, append(os.Environ(), c.Env...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		var wait func() error
		in, err := cmd.StdinPipe()
		if err == nil {
			wait, err = startRelayed(cmd, out, &stream{s.conn, id, control.ErrorOutput})
		}
		if err != nil {
			run = func() (int, error) { return -1, err }
			break
		}
		j.kill = func(s unix.Signal) { _ = unix.Kill(-cmd.Process.Pid, s) }
		go func() {
			_ = j.input.Drain(in)
			in.Close()
		}()
		run = func() (int, error) { return exitCode(wait()) }
	}
	s.mu.Lock()
	s.jobs[id] = j
	s.mu.Unlock()
	go func() {
		m := &control.Message{ID: id, Kind: control.Exit}
		var err error
		if m.Code, err = run(); err != nil {
			m.Error = err.Error()
		}
		j.input.Close()
		s.mu.Lock()
		delete(s.jobs, id)
		s.mu.Unlock()
		_ = s.conn.Send(m)
	}()
}

// exitCode converts the result of Wait to an exit code, as a shell does.
func exitCode(err error) (int, error) {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0, nil
	case errors.As(err, &exit):
		if w, ok := exit.Sys().(syscall.WaitStatus); ok && w.Signaled() {
			return 128 + int(w.Signal()), nil
		}
		return exit.ExitCode(), nil
	}
	return -1, err
}

// stream sends what is written to it through the control channel.
type stream struct {
	conn *control.Conn
	id   uint64
	kind control.Kind
}

func (s *stream) Write(b []byte) (int, error) {
	n := 0
	for len(b) > 0 {
		chunk := b[:min(len(b), control.ChunkBytes)]
		if err := s.conn.Send(&control.Message{ID: s.id, Kind: s.kind, Data: chunk}); err != nil {
			return n, err
		}
		n, b = n+len(chunk), b[len(chunk):]
	}
	return n, nil
}

func put(args []string, in *control.Queue) error {
	mode, err := strconv.ParseUint(args[1], 8, 32)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(args[0]), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_TRUNC|os.O_WRONLY, os.FileMode(mode))
	if err != nil {
		return err
	}
	return errors.Join(in.Drain(f), f.Chmod(os.FileMode(mode)), f.Close())
}

func get(args []string, out io.Writer) error {
	f, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(out, f)
	return err
}

func list(args []string, out io.Writer) error {
	dirs, err := filepath.Glob(args[0])
	for _, dir := range dirs {
		err = errors.Join(err, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				_, err = io.WriteString(out, path+"\x00")
			}
			return err
		}))
	}
	return err
}
