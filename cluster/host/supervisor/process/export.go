package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// ErrNoExport says that a process can't export its disks. Before level 3: there are such processes.
var ErrNoExport = errors.New("the replica's process runs an earlier version, which can't export disks: upgrade it with `pollux guest renew`")

// Export has a replica's process serve a moment of its disks, and returns the socket on which it does. Closing that ends the export.
func (p *Process) Export(limits ipc.ForkLimits) (*os.File, error) {
	origin, socket, err := forkSockets()
	if err != nil {
		return nil, err
	}
	p.orderFork(ipc.Order{Kind: ipc.OrderExport, Fork: &limits}, origin)
	return socket, nil
}

// forkSockets makes the ends of a connection between a replica and its fork.
func forkSockets() (origin, socket *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create a socket for a fork: %w", err)
	}
	return os.NewFile(uintptr(fds[0]), "fork"), os.NewFile(uintptr(fds[1]), "origin"), nil
}

// orderFork gives the process an order with its end of such a connection.
func (p *Process) orderFork(o ipc.Order, origin *os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasEnded() {
		origin.Close() // which the fork notices
		return
	}
	p.orders = append(p.orders, ipc.Message{Order: &o, File: origin})
	p.wake()
}
