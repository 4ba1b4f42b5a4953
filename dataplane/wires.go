package dataplane

import (
	"context"
	"errors"
	"fmt"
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

// wires tracks all of this process's sockets on the links to the peer, so that an operator can inject a link fault.
// During a fault the kernel drops incoming packets and connections discard writes. Neither side gets an error.
type wires struct {
	mu        sync.Mutex
	listeners []net.Listener // one per link
	open      map[*linkConn]struct{}
	fault     *wireFault // nil if none
}

// wireFault is an injected link fault.
type wireFault struct {
	ipc.LinkFault
	over chan struct{} // closed when the fault ends
	// held has duplicates of the cut sockets' descriptors. Closing a socket's last descriptor notifies the peer, which
	// must not happen while the link is cut.
	held []int
}

// linkConn is a connection over one of the links.
type linkConn struct {
	*socket.Direct
	all  *wires
	link int
	cut  atomic.Bool // never reset, because the discarded writes are lost
}

// Write implements net.Conn.
func (w *linkConn) Write(b []byte) (int, error) {
	if w.cut.Load() {
		return len(b), nil // like a black hole: the caller notices only the missing reply
	}
	return w.Direct.Write(b)
}

// Close implements net.Conn.
func (w *linkConn) Close() error {
	w.all.mu.Lock()
	delete(w.all.open, w)
	w.all.mu.Unlock()
	return w.TCPConn.Close()
}

// register adds a connection on the given link, which subjects it to that link's faults.
func (ws *wires) take(c net.Conn, at int) (net.Conn, error) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("a link to the peer is TCP, and not %T", c)
	}
	direct, err := socket.NewDirect(tcp)
	if err != nil {
		return nil, err
	}
	w := &linkConn{Direct: direct, all: ws, link: at}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.open == nil {
		ws.open = map[*linkConn]struct{}{}
	}
	ws.open[w] = struct{}{}
	if f := ws.fault; f != nil && f.Hits(at) {
		if err := f.cut(w); err != nil {
			delete(ws.open, w)
			return nil, err
		}
	}
	return w, nil
}

// awaitLink blocks while the link is cut, as a dial over a dead link would.
func (ws *wires) ready(ctx context.Context, at int) error {
	for {
		ws.mu.Lock()
		f := ws.fault
		ws.mu.Unlock()
		if f == nil || !f.Hits(at) {
			return nil
		}
		select {
		case <-f.over:
		case <-ctx.Done():
			return os.ErrDeadlineExceeded // as a real dial would
		}
	}
}

// inject starts a link fault, ending any previous one.
func (ws *wires) inject(f ipc.LinkFault) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if err := f.Check(len(ws.listeners)); err != nil {
		return err
	}
	ws.mend()
	now := &wireFault{LinkFault: f, over: make(chan struct{})}
	ws.fault = now
	var err error
	for i, l := range ws.listeners {
		if f.Hits(i) {
			err = errors.Join(err, socket.Do(l, deafen))
		}
	}
	for w := range ws.open {
		if f.Hits(w.link) {
			err = errors.Join(err, now.cut(w))
		}
	}
	if err != nil {
		ws.mend()
		return fmt.Errorf("cut a link: %w", err)
	}
	time.AfterFunc(f.For(), func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		if ws.fault == now {
			ws.mend()
		}
	})
	return nil
}

// cut blocks all traffic on a connection. The caller must hold linkSockets.mu.
func (f *wireFault) cut(w *linkConn) error {
	w.cut.Store(true)
	err := socket.Do(w.TCPConn, func(fd int) error {
		if err := deafen(fd); err != nil {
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

// good ends the fault early.
func (ws *wires) good() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.mend()
}

// clearFaultLocked ends the fault, if any. It closes the cut connections, because they have lost data. The caller must
// hold ls.mu.
func (ws *wires) mend() {
	f := ws.fault
	if f == nil {
		return
	}
	ws.fault = nil
	for i, l := range ws.listeners {
		if f.Hits(i) {
			_ = socket.Do(l, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
		}
	}
	for w := range ws.open {
		if w.cut.Load() {
			delete(ws.open, w)
			w.TCPConn.Close()
		}
	}
	for _, fd := range f.held {
		// Reset the connection, so that the kernel does not send the data that it still has queued.
		_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		_ = unix.Close(fd)
	}
	close(f.over)
}

// deafen makes the kernel drop all incoming packets of a socket, including SYN, FIN and RST.
func deafen(fd int) error {
	nothing := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
	return os.NewSyscallError("attach a filter", unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &nothing}))
}

// injectLink injects a link fault at this end at an operator's request, which has already been logged.
func (p *process) injectLink(f *ipc.LinkFault) {
	err := errors.New("it does not say how")
	if f != nil {
		err = p.wires.inject(*f)
	}
	if err != nil {
		p.roles.Refused(ipc.OrderLinkFault + ": " + err.Error())
		return
	}
	p.events.Note(audit.Operator, map[string]any{"order": ipc.OrderLinkFault, "link": f.Link, "outcome": f.Kind})
}
