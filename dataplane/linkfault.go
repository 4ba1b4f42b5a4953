package dataplane

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/socket"
)

// linkSockets tracks all of this process's sockets on the links to the peer, so that an operator can inject a link fault.
// During a fault the kernel drops incoming packets and connections discard writes. Neither side gets an error.
type linkSockets struct {
	mu        sync.Mutex
	listeners []net.Listener // one per link
	open      map[*linkConn]struct{}
	fault     *activeLinkFault // nil if none
}

// activeLinkFault is an injected link fault.
type activeLinkFault struct {
	ipc.LinkFault
	done chan struct{} // closed when the fault ends
	// held has duplicates of the cut sockets' descriptors. Closing a socket's last descriptor notifies the peer, which
	// must not happen while the link is cut.
	held []int
}

// linkConn is a connection over one of the links.
type linkConn struct {
	*socket.Direct
	owner *linkSockets
	link  int
	cut   atomic.Bool // never reset, because the discarded writes are lost
	// closeDuplicate closes a duplicate of the descriptor that is at least aboveTaps.
	closeDuplicate func()
}

// aboveTaps is higher than the descriptors of taps. The kernel releases the files of a dead process from the highest
// descriptor down, and a tap waits for the RTNL lock. That must not delay the reset which shows the peer the failure.
const aboveTaps = 1024

// Write implements net.Conn.
func (w *linkConn) Write(b []byte) (int, error) {
	if w.cut.Load() {
		return len(b), nil // like a black hole: the caller notices only the missing reply
	}
	return w.Direct.Write(b)
}

// Close implements net.Conn.
func (w *linkConn) Close() error {
	w.owner.mu.Lock()
	delete(w.owner.open, w)
	w.owner.mu.Unlock()
	w.closeDuplicate()
	return w.TCPConn.Close()
}

// register adds a connection on the given link, which subjects it to that link's faults.
func (ls *linkSockets) register(c net.Conn, link int) (net.Conn, error) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("a link to the peer is TCP, and not %T", c)
	}
	direct, err := socket.NewDirect(tcp)
	if err != nil {
		return nil, err
	}
	w := &linkConn{Direct: direct, owner: ls, link: link, closeDuplicate: func() {}}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.open == nil {
		ls.open = map[*linkConn]struct{}{}
	}
	ls.open[w] = struct{}{}
	if f := ls.fault; f != nil && f.Hits(link) {
		if err := f.cut(w); err != nil {
			delete(ls.open, w)
			return nil, err
		}
	}
	_ = socket.Do(tcp, func(fd int) error { // without the duplicate, the silence timeout still applies
		high, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, aboveTaps)
		if err == nil {
			w.closeDuplicate = sync.OnceFunc(func() { unix.Close(high) })
		}
		return err
	})
	return w, nil
}

// awaitLink blocks while the link is cut, as a dial over a dead link would.
func (ls *linkSockets) awaitLink(ctx context.Context, link int) error {
	for {
		ls.mu.Lock()
		f := ls.fault
		ls.mu.Unlock()
		if f == nil || !f.Hits(link) {
			return nil
		}
		select {
		case <-f.done:
		case <-ctx.Done():
			return os.ErrDeadlineExceeded // as a real dial would
		}
	}
}

// inject starts a link fault, ending any previous one.
func (ls *linkSockets) inject(f ipc.LinkFault) error {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if err := f.Check(len(ls.listeners)); err != nil {
		return err
	}
	ls.clearFaultLocked()
	fault := &activeLinkFault{LinkFault: f, done: make(chan struct{})}
	ls.fault = fault
	var err error
	for i, l := range ls.listeners {
		if f.Hits(i) {
			err = errors.Join(err, socket.Do(l, dropIncoming))
		}
	}
	for w := range ls.open {
		if f.Hits(w.link) {
			err = errors.Join(err, fault.cut(w))
		}
	}
	if err != nil {
		ls.clearFaultLocked()
		return fmt.Errorf("cut a link: %w", err)
	}
	time.AfterFunc(f.For(), func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if ls.fault == fault {
			ls.clearFaultLocked()
		}
	})
	return nil
}

// cut blocks all traffic on a connection. The caller must hold linkSockets.mu.
func (f *activeLinkFault) cut(w *linkConn) error {
	w.cut.Store(true)
	err := socket.Do(w.TCPConn, func(fd int) error {
		if err := dropIncoming(fd); err != nil {
			return err
		}
		held, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err == nil {
			f.held = append(f.held, held)
		}
		return err
	})
	if errors.Is(err, net.ErrClosed) {
		return nil // its owner has already closed it
	}
	return err
}

// clearFault ends the fault early.
func (ls *linkSockets) clearFault() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.clearFaultLocked()
}

// clearFaultLocked ends the fault, if any. It closes the cut connections, because they have lost data. The caller must
// hold ls.mu.
func (ls *linkSockets) clearFaultLocked() {
	f := ls.fault
	if f == nil {
		return
	}
	ls.fault = nil
	for i, l := range ls.listeners {
		if f.Hits(i) {
			_ = socket.Do(l, func(fd int) error { return setMinTTL(fd, 0) })
		}
	}
	for w := range ls.open {
		if w.cut.Load() {
			delete(ls.open, w)
			w.closeDuplicate()
			w.TCPConn.Close()
		}
	}
	for _, fd := range f.held {
		// Reset the connection, so that the kernel does not send the data that it still has queued.
		_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		_ = unix.Close(fd)
	}
	close(f.done)
}

// dropIncoming makes the kernel drop all incoming packets of a socket, including SYN, FIN and RST. A socket filter would
// need a capability on recent kernels, so it requires a TTL that Linux does not send with.
func dropIncoming(fd int) error { return setMinTTL(fd, math.MaxUint8) }

func setMinTTL(fd, ttl int) error {
	err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MINHOPCOUNT, ttl)
	if err == nil || err == unix.ENOPROTOOPT { // an IPv4 socket
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, ttl)
	}
	return os.NewSyscallError("set the minimum TTL", err)
}

// injectLink injects a link fault at this end at an operator's request, which has already been logged.
func (p *process) injectLink(f *ipc.LinkFault) {
	err := errors.New("the command has no link fault")
	if f != nil {
		err = p.links.inject(*f)
	}
	if err != nil {
		p.roles.Refused(ipc.CommandLinkFault + ": " + err.Error())
		return
	}
	p.events.Note(audit.Operator, map[string]any{"order": ipc.CommandLinkFault, "link": f.Link, "outcome": f.Kind})
}
