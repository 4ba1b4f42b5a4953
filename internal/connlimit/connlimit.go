package connlimit

import (
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// acceptAgain is the pause after an error of accept: out of file descriptors, most likely, and some may come free.
	acceptAgain = 50 * time.Millisecond
	// troubleEvery bounds how often such errors are told: the log is to tell of them, not to fill the disk.
	troubleEvery = 10 * time.Second
)

// Accepter takes connections in for as long as its listener is open. An error of accept is no reason to give up: who
// can't be called is as good as gone.
type Accepter struct {
	From    net.Listener
	Trouble func(error)

	told time.Time
}

// Next waits for the next connection. False: the listener is closed.
func (a *Accepter) Next() (net.Conn, bool) {
	for {
		conn, err := a.From.Accept()
		if err == nil {
			return conn, true
		}
		if errors.Is(err, net.ErrClosed) {
			return nil, false
		}
		if now := time.Now(); a.told.IsZero() || now.Sub(a.told) >= troubleEvery {
			a.told = now
			a.Trouble(err)
		}
		time.Sleep(acceptAgain)
	}
}

// Limiter holds connections that have not shown yet who they are. It has room for few: where one comes
// and there is none, the one that has waited longest has to go, of those from the busiest address. So
// connections that say nothing keep nobody out for longer than a member needs to show its certificate.
type Limiter struct {
	room int

	mu      sync.Mutex
	waiting map[*visitor]struct{}
	closed  bool
}

type visitor struct {
	conn  net.Conn
	since time.Time
	from  string
}

// New makes a connection limiter for that many connections.
func New(room int) *Limiter { return &Limiter{room: room, waiting: map[*visitor]struct{}{}} }

// Enter takes a connection in until leave is called; if it has to go before, it is closed. False: the
// connection limiter is closed, and so is conn now.
func (l *Limiter) Enter(conn net.Conn) (leave func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		conn.Close()
		return nil, false
	}
	if len(l.waiting) >= l.room {
		v := l.longest()
		delete(l.waiting, v)
		v.conn.Close()
	}
	v := &visitor{conn: conn, since: time.Now(), from: hostOf(conn.RemoteAddr())}
	l.waiting[v] = struct{}{}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, v)
	}, true
}

// Waiting is how many connections are in it.
func (l *Limiter) Waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting)
}

// Receive takes in the connections that come to a listener, until either is closed, and has each served, which must
// not keep the next one waiting. Errors of accept are told now and then.
func (l *Limiter) Receive(from net.Listener, trouble func(error), serve func(conn net.Conn, leave func())) {
	next := Accepter{From: from, Trouble: trouble}
	for {
		conn, ok := next.Next()
		if !ok {
			return
		}
		leave, ok := l.Enter(conn)
		if !ok {
			return
		}
		serve(conn, leave)
	}
}

// longest is the one that has to go; mu is held.
func (l *Limiter) longest() *visitor {
	count := map[string]int{}
	for v := range l.waiting {
		count[v.from]++
	}
	var victim *visitor
	for v := range l.waiting {
		if victim == nil || count[v.from] > count[victim.from] || count[v.from] == count[victim.from] && v.since.Before(victim.since) {
			victim = v
		}
	}
	return victim
}

// Close closes all that wait, and all that come.
func (l *Limiter) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for v := range l.waiting {
		v.conn.Close()
	}
}

func hostOf(a net.Addr) string {
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}
