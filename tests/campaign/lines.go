package campaign

import (
	"context"
	"net"
	"sync"
)

// lines are the clients' TCP connections. They outlive the clients of one incident, so that a connection lives through as
// many incidents as possible: a client that closes one gives it back.
type lines struct {
	dial func(context.Context) (net.Conn, error)

	mu   sync.Mutex
	idle []*line
	open map[*line]bool
	over bool
}

// line is one of them, lent to one client, which sends one request at a time and reads the whole reply.
type line struct {
	net.Conn
	owner *lines
	// Under the owner's mutex.
	lent, waiting, broken bool
}

func newLines(dial func(context.Context) (net.Conn, error)) *lines {
	return &lines{dial: dial, open: make(map[*line]bool)}
}

// get gives a client an open connection.
func (l *lines) get(ctx context.Context) (net.Conn, error) {
	l.mu.Lock()
	if n := len(l.idle); n > 0 {
		c := l.idle[n-1]
		l.idle = l.idle[:n-1]
		c.lent = true
		l.mu.Unlock()
		return c, nil
	}
	l.mu.Unlock()
	raw, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}
	c := &line{Conn: raw, owner: l, lent: true}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[c] = true
	return c, nil
}

// cut ends all that are open: the guest that knew them is no more.
func (l *lines) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idle = nil
	for c := range l.open {
		c.broken = true
		c.Conn.Close()
		delete(l.open, c)
	}
}

// close ends all that are open, and those that come back.
func (l *lines) close() {
	l.mu.Lock()
	l.over = true
	l.mu.Unlock()
	l.cut()
}

func (c *line) Write(b []byte) (int, error) {
	lent := false
	c.set(func() { lent, c.waiting = c.lent, true })
	if !lent {
		return 0, net.ErrClosed // its client's time was up between two requests, and another may have the connection by now
	}
	n, err := c.Conn.Write(b)
	if err != nil {
		c.set(func() { c.broken = true })
	}
	return n, err
}

func (c *line) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.set(func() { c.waiting, c.broken = c.waiting && n == 0, c.broken || err != nil })
	return n, err
}

func (c *line) set(f func()) {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	f()
}

// Close returns the connection to its owner, or closes it if it is no longer usable.
func (c *line) Close() error {
	l := c.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.lent {
		return nil
	}
	c.lent = false
	if !c.broken && !c.waiting && !l.over {
		next := &line{Conn: c.Conn, owner: l}
		delete(l.open, c)
		l.open[next] = true
		l.idle = append(l.idle, next)
		return nil
	}
	c.broken = true
	delete(l.open, c)
	return c.Conn.Close()
}
