package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pollux-ha/pollux/internal/netns"
)

// InitCommand holds the arguments that make Binary call RunInit. The main package sets it.
var InitCommand []string

// Binary is the executable that runs commands on machines. The default keeps referring to the running binary even if a
// newer build replaces its file. Tests set it to the binary under test.
var Binary = "/proc/self/exe"

// Lab holds the machines and networks of a session.
type Lab struct {
	// Dir holds one directory for each machine.
	Dir string

	clients  *netns.Namespace
	machines []*Machine
}

// New creates the networks, and the clients' namespace on the LAN. It must run in a session. dir must be short, because
// it holds sockets, whose paths are limited to 107 bytes.
func New(dir string) (*Lab, error) {
	if !InSession() {
		return nil, errors.New("a lab needs a session of its own (lab.Isolate)")
	}
	if err := setUpMounts(); err != nil {
		return nil, err
	}
	if err := netns.Prepare(); err != nil {
		return nil, err
	}
	if err := makeSwitches(); err != nil {
		return nil, err
	}
	l := &Lab{Dir: dir}
	var err error
	if l.clients, err = netns.New("clients"); err != nil {
		return nil, err
	}
	if _, err := addLink(LAN, l.clients, 100, false); err != nil {
		return nil, err
	}
	return l, nil
}

// AddMachine adds a powered-off machine with links to the given networks. On the LAN it has the bridge br0.
func (l *Lab) AddMachine(name string, number byte, networks ...Network) (*Machine, error) {
	m := &Machine{Name: name, Number: number, Dir: filepath.Join(l.Dir, name), lab: l}
	if err := os.Mkdir(m.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("add machine %s: %w", name, err)
	}
	var err error
	if m.ns, err = netns.New(name); err != nil {
		return nil, err
	}
	for _, n := range networks {
		p, err := addLink(n, m.ns, number, n == LAN)
		if err != nil {
			return nil, err
		}
		m.ports = append(m.ports, p)
	}
	l.machines = append(l.machines, m)
	return m, nil
}

// inSwitchNamespace runs f in the network namespace of the switches. Every goroutine runs there unless it has locked
// itself to a thread in another namespace.
func (l *Lab) inSwitchNamespace(f func() error) error { return f() }

// Dial opens a TCP connection from the clients' namespace.
func (l *Lab) Dial(ctx context.Context, address string) (net.Conn, error) {
	return l.clients.Dial(ctx, "tcp4", address)
}

// StartClient starts cmd in the clients' namespace. It is killed when the session ends.
func (l *Lab) StartClient(cmd *exec.Cmd) error { return l.clients.Start(cmd) }

// Close powers every machine off and takes the networks down.
func (l *Lab) Close() error {
	var errs []error
	for _, m := range l.machines {
		if m.On() {
			errs = append(errs, m.PowerOff())
		}
		m.ns.Close()
	}
	l.clients.Close()
	return errors.Join(errs...)
}
