// Package swtpm executes the commands of a guest's TPM with the swtpm emulator.
//
// A data-plane process is confined and cannot execute binaries. It therefore has a helper process, the TPM launcher
// (Serve), which starts a new swtpm on request and passes back its two sockets. Each swtpm starts empty and is loaded
// with its state (Engine), so no state is lost if it dies.
package swtpm

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// A request is one byte. The reply is one of these bytes, followed by text.
const (
	replyStarted = 's' // the sockets are attached; the text is the previous swtpm's last output
	replyFailed  = 'r' // the text is the error

	maxReplyBytes = 400 // including the first byte
)

// Sockets returns a socket pair that connects an Engine to a TPM launcher.
func Sockets() (engine, launcher *os.File, err error) { return socketPair(unix.SOCK_SEQPACKET) }

func socketPair(kind int) (a, b *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("make sockets for swtpm: %w", err)
	}
	return os.NewFile(uintptr(fds[0]), "swtpm"), os.NewFile(uintptr(fds[1]), "swtpm"), nil
}

// connect converts socket to a connection, and closes the file.
func connect(socket *os.File) (*net.UnixConn, error) {
	defer socket.Close()
	c, err := net.FileConn(socket)
	if err != nil {
		return nil, fmt.Errorf("the socket between a guest's process and its TPM launcher: %w", err)
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(errors.New("the TPM launcher needs a Unix socket"), c.Close())
	}
	return u, nil
}

// Serve is the main loop of a TPM launcher. When the peer closes the socket, it kills its swtpm and returns. ready is
// called once at the start; if it returns an error, every request fails with that error.
func Serve(socket *os.File, binary string, ready func() error) error {
	c, err := connect(socket)
	if err != nil {
		return err
	}
	defer c.Close()
	setupErr := ready()
	runtime.LockOSThread() // Pdeathsig kills a child when the thread that started it exits
	defer runtime.UnlockOSThread()
	var current *child
	defer func() { current.kill() }()
	for {
		if _, err := c.Read(make([]byte, 1)); err != nil {
			return nil // the data-plane process has exited
		}
		output, err := current.kill(), setupErr
		if current = nil; err == nil {
			current, err = start(binary)
		}
		reply, rights := string(replyStarted)+output, []byte(nil)
		if err != nil {
			reply = string(replyFailed) + err.Error()
		} else {
			rights = unix.UnixRights(int(current.control.Fd()), int(current.data.Fd()))
		}
		if _, _, err := c.WriteMsgUnix([]byte(reply[:min(len(reply), maxReplyBytes)]), rights, nil); err != nil {
			return nil // likewise
		}
	}
}

// child is a swtpm process.
type child struct {
	cmd           *exec.Cmd
	dir           string
	control, data *os.File // the Engine's ends of the sockets
	output        tail
}

func start(binary string) (_ *child, err error) {
	c := &child{}
	defer func() {
		if err != nil {
			c.kill()
		}
	}()
	// swtpm requires files for its state. They contain the guest's secrets, so they must stay in memory. A confined TPM
	// launcher has only its private /tmp.
	if c.dir, err = os.MkdirTemp("/dev/shm", "pollux-tpm-"); err != nil {
		if c.dir, err = os.MkdirTemp("/tmp", "pollux-tpm-"); err != nil {
			return nil, fmt.Errorf("create a directory for swtpm: %w", err)
		}
	}
	var control, data *os.File
	if c.control, control, err = socketPair(unix.SOCK_STREAM); err != nil {
		return nil, err
	}
	defer control.Close()
	if c.data, data, err = socketPair(unix.SOCK_STREAM); err != nil {
		return nil, err
	}
	defer data.Close()
	cmd := exec.Command(binary, "socket", "--tpm2", "--ctrl", "type=unixio,clientfd=3", "--fd", "4", "--tpmstate", "dir="+c.dir+",mode=0600")
	cmd.ExtraFiles, cmd.Env = []*os.File{control, data}, []string{"LC_ALL=C"}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = io.MultiReader(), &c.output, &c.output // use pipes, because /dev/null may not exist
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.cmd = cmd
	return c, nil
}

// kill terminates swtpm and returns its last output. c may be nil.
func (c *child) kill() string {
	if c == nil {
		return ""
	}
	if c.cmd != nil {
		_ = c.cmd.Process.Kill() // it may have exited already
		_ = c.cmd.Wait()
	}
	c.control.Close()
	c.data.Close()
	_ = os.RemoveAll(c.dir)
	return string(c.output)
}

// tail keeps the last bytes written to it. A guest can make swtpm produce unlimited output.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = append(tail(nil), all[max(0, len(all)-maxReplyBytes+1):]...)
	return len(p), nil
}
