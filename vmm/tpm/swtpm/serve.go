// Package swtpm has the program swtpm carry out the commands of a guest's TPM.
//
// A guest's process is confined and can't start programs. So it has a TPM launcher beside it (Serve), which starts a new swtpm whenever it is asked,
// and hands over the two sockets that lead to it. Each swtpm begins empty and is given its state (Engine), so one that dies loses nothing.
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

// A request is one byte. The answer is one of these bytes and a text.
const (
	started = 's' // the sockets come along. The text is what the swtpm before has said last
	refused = 'r' // the text says why

	maxWords = 400 // bytes of the text
)

// Sockets returns the two ends of a way to a TPM launcher.
func Sockets() (engine, launcher *os.File, err error) { return pair(unix.SOCK_SEQPACKET) }

func pair(kind int) (a, b *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("make sockets for swtpm: %w", err)
	}
	return os.NewFile(uintptr(fds[0]), "swtpm"), os.NewFile(uintptr(fds[1]), "swtpm"), nil
}

// connect takes a socket over.
func connect(socket *os.File) (*net.UnixConn, error) {
	defer socket.Close()
	c, err := net.FileConn(socket)
	if err != nil {
		return nil, fmt.Errorf("the socket between a guest's process and the minder of its swtpm: %w", err)
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(errors.New("the minder of a swtpm needs a Unix socket"), c.Close())
	}
	return u, nil
}

// Serve is the life of a TPM launcher, which ends with the other end of its socket, and takes its swtpm along. ready is called first, and says why
// there can be no swtpm.
func Serve(socket *os.File, program string, ready func() error) error {
	c, err := connect(socket)
	if err != nil {
		return err
	}
	defer c.Close()
	unfit := ready()
	runtime.LockOSThread() // a child is killed when the thread ends that has started it
	defer runtime.UnlockOSThread()
	var now *child
	defer func() { now.end() }()
	for {
		if _, err := c.Read(make([]byte, 1)); err != nil {
			return nil // the guest's process has ended
		}
		words, err := now.end(), unfit
		if now = nil; err == nil {
			now, err = start(program)
		}
		answer, rights := string(started)+words, []byte(nil)
		if err != nil {
			answer = string(refused) + err.Error()
		} else {
			rights = unix.UnixRights(int(now.control.Fd()), int(now.data.Fd()))
		}
		if _, _, err := c.WriteMsgUnix([]byte(answer[:min(len(answer), maxWords)]), rights, nil); err != nil {
			return nil // the same
		}
	}
}

// child is a swtpm.
type child struct {
	cmd           *exec.Cmd
	dir           string
	control, data *os.File // the engine's ends
	words         tail
}

func start(program string) (_ *child, err error) {
	c := &child{}
	defer func() {
		if err != nil {
			c.end()
		}
	}()
	// swtpm insists on files for its state, which has the guest's secrets: they stay in memory. A confined TPM launcher has nothing but its own /tmp.
	if c.dir, err = os.MkdirTemp("/dev/shm", "pollux-tpm-"); err != nil {
		if c.dir, err = os.MkdirTemp("/tmp", "pollux-tpm-"); err != nil {
			return nil, fmt.Errorf("create a directory for swtpm: %w", err)
		}
	}
	var control, data *os.File
	if c.control, control, err = pair(unix.SOCK_STREAM); err != nil {
		return nil, err
	}
	defer control.Close()
	if c.data, data, err = pair(unix.SOCK_STREAM); err != nil {
		return nil, err
	}
	defer data.Close()
	cmd := exec.Command(program, "socket", "--tpm2", "--ctrl", "type=unixio,clientfd=3", "--fd", "4", "--tpmstate", "dir="+c.dir+",mode=0600")
	cmd.ExtraFiles, cmd.Env = []*os.File{control, data}, []string{"LC_ALL=C"}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = io.MultiReader(), &c.words, &c.words // pipes: there may be no /dev/null
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.cmd = cmd
	return c, nil
}

// end kills a swtpm, if there is one, and returns what it has said last.
func (c *child) end() string {
	if c == nil {
		return ""
	}
	if c.cmd != nil {
		_ = c.cmd.Process.Kill() // it may have ended
		_ = c.cmd.Wait()
	}
	c.control.Close()
	c.data.Close()
	_ = os.RemoveAll(c.dir)
	return string(c.words)
}

// tail keeps the last bytes that are written to it. A guest can make swtpm talk without end.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = append(tail(nil), all[max(0, len(all)-maxWords+1):]...)
	return len(p), nil
}
