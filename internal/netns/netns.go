// Package netns provides anonymous network namespaces. Each is held by a thread of this process, and vanishes with it.
package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Namespace is a network namespace, held by a thread that never leaves it. That thread does all work inside it, so the
// sockets that it opens and the processes that it starts belong to the namespace.
type Namespace struct {
	Name string
	// FD refers to the namespace, for moving interfaces into it.
	FD     int
	work   chan func()
	closed chan struct{}
}

// New creates a network namespace with its loopback up and without IPv6.
func New(name string) (*Namespace, error) {
	n := &Namespace{Name: name, work: make(chan func()), closed: make(chan struct{})}
	ready := make(chan error)
	go n.run(ready)
	if err := <-ready; err != nil {
		return nil, fmt.Errorf("network namespace of %s: %w", name, err)
	}
	return n, nil
}

func (n *Namespace) run(ready chan<- error) {
	// Never unlocked: the runtime ends the thread with the goroutine, so no other goroutine can run in this namespace.
	runtime.LockOSThread()
	err := func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		fd, err := unix.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open: %w", err)
		}
		n.FD = fd
		return Prepare()
	}()
	ready <- err
	if err != nil {
		return
	}
	for {
		select {
		case f := <-n.work:
			f()
		case <-n.closed:
			unix.Close(n.FD)
			return
		}
	}
}

// Prepare sets up the calling thread's network namespace.
func Prepare() error {
	for _, f := range []string{"ipv6/conf/all/disable_ipv6", "ipv6/conf/default/disable_ipv6"} {
		if err := os.WriteFile("/proc/sys/net/"+f, []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("disable IPv6: %w", err)
		}
	}
	// If bridges pass frames to netfilter, a host's rules could drop them. Most kernels lack these settings.
	for _, f := range []string{"bridge-nf-call-iptables", "bridge-nf-call-ip6tables", "bridge-nf-call-arptables"} {
		_ = os.WriteFile("/proc/sys/net/bridge/"+f, []byte("0"), 0)
	}
	// Use CUBIC, the default of Linux and Windows clients, whatever this machine prefers: BBR would pace itself by the
	// guest's past acknowledgements. Reno will do where CUBIC is restricted.
	for _, name := range []string{"cubic", "reno"} {
		if os.WriteFile("/proc/sys/net/ipv4/tcp_congestion_control", []byte(name), 0) == nil {
			break
		}
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("loopback: %w", err)
	}
	if err := netlink.LinkSetUp(lo); err != nil {
		return fmt.Errorf("loopback up: %w", err)
	}
	return nil
}

// Do runs f on the namespace's thread.
func (n *Namespace) Do(f func() error) error {
	done := make(chan error, 1)
	select {
	case n.work <- func() { done <- f() }:
		return <-done
	case <-n.closed:
		return fmt.Errorf("network namespace of %s is gone", n.Name)
	}
}

// Start starts a process in the namespace. It is killed when the namespace's thread ends.
func (n *Namespace) Start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = unix.SIGKILL
	return n.Do(cmd.Start)
}

// Run runs a program inside and returns its standard output; its standard error is in the error.
func (n *Namespace) Run(ctx context.Context, stdin string, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var out, errs strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &errs
	if err := n.Start(cmd); err != nil {
		return "", fmt.Errorf("start %s: %w", name, err)
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// Dial opens a connection from the namespace. Keep-alive is off, so that only the peer can end it.
func (n *Namespace) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	d := net.Dialer{KeepAlive: -1}
	var c net.Conn
	err := n.Do(func() (err error) {
		c, err = d.DialContext(ctx, network, address)
		return err
	})
	return c, err
}

// AddBridge creates a bridge in the calling thread's namespace. It forwards at once (spanning tree is off by default)
// and sends nothing itself.
func AddBridge(name string) error {
	off := false
	b := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}, MulticastSnooping: &off}
	if err := netlink.LinkAdd(b); err != nil {
		return fmt.Errorf("create bridge %s: %w", name, err)
	}
	if err := netlink.LinkSetUp(b); err != nil {
		return fmt.Errorf("bridge %s up: %w", name, err)
	}
	return nil
}

// Close releases the namespace. It vanishes once its processes and interfaces are gone.
func (n *Namespace) Close() { close(n.closed) }
