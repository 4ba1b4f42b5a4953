package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// ErrNoExport means that a process can't export its disks. Such processes exist before level 3.
var ErrNoExport = errors.New("the replica's process runs an earlier version, which can't export disks: upgrade it with `pollux guest renew`")

// Export makes a replica's process serve a point-in-time view of its disks, and returns the socket for it. Closing the
// socket ends the export.
func (p *Process) Export(limits ipc.ForkLimits) (*os.File, error) {
	origin, socket, err := socketPair()
	if err != nil {
		return nil, err
	}
	p.sendWithSocket(ipc.Command{Kind: ipc.CommandExport, Fork: &limits}, origin)
	return socket, nil
}

// socketPair returns the two ends of a connection between a process and its fork or another client.
func socketPair() (origin, socket *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create a socket for a fork: %w", err)
	}
	return os.NewFile(uintptr(fds[0]), "fork"), os.NewFile(uintptr(fds[1]), "origin"), nil
}

// sendWithSocket queues a command with the process's end of such a connection attached.
func (p *Process) sendWithSocket(o ipc.Command, origin *os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited() {
		origin.Close() // the other end sees EOF
		return
	}
	p.commands = append(p.commands, ipc.Message{Command: &o, File: origin})
	p.wake()
}
