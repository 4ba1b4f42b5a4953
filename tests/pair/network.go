package pair

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
)

// network joins the hosts. Its mutex guards all connections.
type network struct {
	w *world

	mu    sync.Mutex
	cut   map[[2]string]bool // ways, from one host to another, on which nothing arrives
	conns map[*conn]bool
	made  uint64
}

// conn is one end of a connection.
type conn struct {
	n       *network
	owner   *process
	far     *conn
	link    int
	delay   *dice
	changed chan struct{}

	// What has been sent to this end.
	chunks []chunk
	last   time.Time
	ended  bool // the other end has closed it
	reset  bool // and what was on its way is lost

	segments, outOfOrder uint32

	closed      bool
	read, write time.Time // deadlines
}

type chunk struct {
	data []byte
	at   time.Time
	held bool // by a process that stands still: it has not done that yet
}

// turn wakes the goroutines that wait on this end; the mutex is held.
func (c *conn) turn() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// turnAll is called when something has happened to a link or a process.
func (n *network) turnAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.turn()
	}
}

// wait releases the mutex until something happens to this end, or the deadline passes.
func (c *conn) wait(until time.Time) {
	changed := c.changed
	c.n.mu.Unlock()
	defer c.n.mu.Lock()
	if until.IsZero() {
		<-changed
		return
	}
	t := time.NewTimer(max(time.Until(until), 0))
	defer t.Stop()
	select {
	case <-changed:
	case <-t.C:
	}
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for {
		now, next := time.Now(), time.Time{}
		reaches := !c.n.cut[[2]string{c.far.owner.host.name, c.owner.host.name}] && !c.owner.frozen()
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case !c.read.IsZero() && !now.Before(c.read) && !c.owner.frozen():
			return 0, os.ErrDeadlineExceeded
		case reaches && c.reset:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
		case reaches && len(c.chunks) > 0:
			first := &c.chunks[0]
			if first.held && c.far.owner.frozen() {
				break
			}
			if !first.at.After(now) {
				n := copy(p, first.data)
				if first.data = first.data[n:]; len(first.data) == 0 {
					c.chunks = c.chunks[1:]
				}
				return n, nil
			}
			next = first.at
		case reaches && c.ended:
			return 0, io.EOF
		}
		if c.owner.frozen() {
			c.wait(time.Time{}) // a deadline that has passed would let no time pass
			continue
		}
		c.wait(earlier(next, c.read))
	}
}

// Write implements net.Conn. It never waits: the product has mutexes locked meanwhile, and for those fake time does not pass.
func (c *conn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	now := time.Now()
	switch {
	case c.owner.dead():
		return len(p), nil // the writing process is gone
	case c.closed:
		return 0, net.ErrClosed
	case !c.write.IsZero() && !now.Before(c.write) && !c.owner.frozen():
		return 0, os.ErrDeadlineExceeded
	case c.reset || c.far.closed && c.far.owner.host.isUp():
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}
	if c.delay.n(500) == 0 && !c.n.w.isCalm() && !c.n.w.quiet { // it breaks just now
		c.reset, c.far.reset = true, true
		c.turn()
		c.far.turn()
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	}
	at := now.Add(c.delay.duration(2 * time.Millisecond))
	if c.delay.n(60) == 0 {
		longest := 60 * time.Millisecond
		if c.n.w.quiet { // after the longest pause between two messages, that would exceed the silence timeout
			longest = 50 * time.Millisecond
		}
		at = at.Add(c.delay.duration(longest))
	}
	c.far.segments++
	if h := c.n.w.hardware; h != nil {
		if at = now.Add(h.transit(c)); at.Before(c.far.last) {
			c.far.outOfOrder++
		}
	}
	if at.Before(c.far.last) {
		at = c.far.last
	}
	c.far.last = at
	c.far.chunks = append(c.far.chunks, chunk{append([]byte(nil), p...), at, c.owner.frozen()})
	c.far.turn()
	return len(p), nil
}

// Empty reports whether the other end has read all that was written, as a socket reports that its peer has acknowledged
// it.
func (c *conn) Empty() bool {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	return len(c.far.chunks) == 0
}

// Segments is socket.Segments.
func (c *conn) Segments() (received, outOfOrder uint32) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	return c.segments, c.outOfOrder
}

// Close implements net.Conn. The other end reads what is on its way, and then the end.
func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	if !c.owner.dead() {
		c.far.ended = true
	}
	delete(c.n.conns, c)
	c.turn()
	c.far.turn()
	return nil
}

// hangUp closes a process's connections as its host's kernel would. A host without power does not notify the peers.
func (n *network) hangUp(p *process, notifyPeers bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.owner != p {
			continue
		}
		c.closed = true
		if notifyPeers {
			c.far.ended = true
			c.far.reset = c.delay.n(3) == 0
		}
		delete(n.conns, c)
		c.turn()
		c.far.turn()
	}
}

// breakAll resets the connections between the hosts.
func (n *network) breakAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.reset = true
		c.turn()
	}
}

// breakLink resets the connections over one link.
func (n *network) breakLink(link int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.link == link {
			c.reset = true
			c.turn()
		}
	}
}

func (n *network) setCut(from, to string, on bool) {
	n.mu.Lock()
	if n.cut[[2]string{from, to}] = on; !on {
		// What was sent meanwhile is sent again.
		for c := range n.conns {
			for i := range c.chunks {
				if soon := time.Now().Add(time.Duration(i)); c.chunks[i].at.Before(soon) {
					c.chunks[i].at = soon
				}
			}
		}
	}
	n.mu.Unlock()
	n.turnAll()
}

func (n *network) isCut(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[[2]string{a, b}] || n.cut[[2]string{b, a}]
}

// dial is lockstep.Config's.
func (p *process) dial(ctx context.Context, r lockstep.Route) (net.Conn, error) {
	n := p.w.net
	n.mu.Lock()
	n.made++
	delay, back := p.w.dice("connection", n.made), p.w.dice("connection back", n.made)
	n.mu.Unlock()
	time.Sleep(delay.duration(2 * time.Millisecond))
	q := p.w.process(r.ProcessID)
	if p.dead() || p.frozen() || n.isCut(p.host.name, r.ProcessID.Host) || !p.w.hosts[r.ProcessID.Host].isUp() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if q == nil || q.dead() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	a := &conn{n: n, owner: p, link: r.Link, delay: delay, changed: make(chan struct{})}
	b := &conn{n: n, owner: q, link: r.Link, delay: back, changed: make(chan struct{})}
	a.far, b.far = b, a
	n.mu.Lock()
	n.conns[a], n.conns[b] = true, true
	n.mu.Unlock()
	go q.roles.Side().Serve(b, p.host.name)
	return a, nil
}

// ready is lockstep.Config's.
func (p *process) ready(peer raftstate.ProcessID) (net.Conn, int) {
	c := p.roles.Side().TakeIdleConn(peer.Host, func(net.Conn) bool { return true })
	if c != nil {
		p.w.count("connected in advance")
	}
	return c, 0
}

// switchover is what the process does when an operator requests one.
func (p *process) switchover() {
	if !p.dead() && !p.frozen() {
		p.roles.Switchover()
	}
}

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// LocalAddr implements net.Conn, as the others below.
func (c *conn) LocalAddr() net.Addr  { return address(c.owner.processID.String()) }
func (c *conn) RemoteAddr() net.Addr { return address(c.far.owner.processID.String()) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.read = t
	c.turn()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.write = t
	c.turn()
	return nil
}
