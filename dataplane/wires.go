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

// wires are this process's sockets on the links to the peer. All of them are made through here, so that a link can fail by an
// operator's order. The kernel drops what comes in, and a connection swallows what it is to send: neither side is told anything.
type wires struct {
	mu        sync.Mutex
	listeners []net.Listener // one a link
	open      map[*linkConn]struct{}
	fault     *wireFault // nil: none
}

// wireFault is what links suffer from by an operator's order.
type wireFault struct {
	ipc.LinkFault
	over chan struct{} // closed when it is
	// held are duplicates of the cut sockets. The kernel says goodbye to the peer when a socket's last descriptor is
	// closed: while the cable is cut, that must not be its owner's.
	held []int
}

// linkConn is a connection over one of the links.
type linkConn struct {
	*socket.Direct
	all  *wires
	link int
	cut  atomic.Bool // for good: what it has swallowed is lost
}

// Write implements net.Conn.
func (w *linkConn) Write(b []byte) (int, error) {
	if w.cut.Load() {
		return len(b), nil // as a socket whose packets go nowhere; who waits for an answer notices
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

// take has a connection share its link's fate from now on.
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

// ready waits until calls over a link get anywhere: those over a cut one are not answered.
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
			return os.ErrDeadlineExceeded // what the network says then
		}
	}
}

// inject has links fail as ordered, and ends what was ordered before.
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

// cut has nothing pass on a connection any more. The wires' mutex is held.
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
		return nil // its owner was quicker
	}
	return err
}

// good ends the fault before its time.
func (ws *wires) good() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.mend()
}

// mend ends the fault, if there is one. Connections that were cut end with it: what they have swallowed is missing. ws.mu is held.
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
		// A reset: nothing of what the kernel still keeps for the peer is sent now.
		_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		_ = unix.Close(fd)
	}
	close(f.over)
}

// deafen has the kernel drop all packets that come for a socket, connections and their ends included.
func deafen(fd int) error {
	nothing := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
	return os.NewSyscallError("attach a filter", unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &nothing}))
}

// injectLink has links to the peer fail at this end, by an operator's order. The event log has the order already.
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
