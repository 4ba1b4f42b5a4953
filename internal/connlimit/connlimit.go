package connlimit

import (
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// acceptRetryDelay is the pause after an accept error. The likely cause is a lack of file descriptors, which may
	// pass.
	acceptRetryDelay = 50 * time.Millisecond
	// errorReportInterval limits how often accept errors are reported, so that they don't fill the disk.
	errorReportInterval = 10 * time.Second
)

// Accepter accepts connections for as long as its listener is open. It retries after errors, because a member that
// accepts no connections is effectively down.
type Accepter struct {
	From    net.Listener
	OnError func(error)

	lastReport time.Time
}

// Next waits for the next connection. It returns false if the listener is closed.
func (a *Accepter) Next() (net.Conn, bool) {
	for {
		conn, err := a.From.Accept()
		if err == nil {
			return conn, true
		}
		if errors.Is(err, net.ErrClosed) {
			return nil, false
		}
		if now := time.Now(); a.lastReport.IsZero() || now.Sub(a.lastReport) >= errorReportInterval {
			a.lastReport = now
			a.OnError(err)
		}
		time.Sleep(acceptRetryDelay)
	}
}

// Limiter holds a limited number of unauthenticated connections. When it is full, a new connection evicts the oldest
// one of the address with the most. Idle connections therefore can't lock out a member, which needs only a short time
// to present its certificate.
type Limiter struct {
	capacity int

	mu      sync.Mutex
	waiting map[*pendingConn]struct{}
	closed  bool
}

type pendingConn struct {
	conn  net.Conn
	since time.Time
	from  string
}

// New returns a Limiter for capacity connections.
func New(capacity int) *Limiter {
	return &Limiter{capacity: capacity, waiting: map[*pendingConn]struct{}{}}
}

// Enter holds a connection until leave is called, and closes it if it is evicted before. If the Limiter is closed,
// Enter closes conn and returns false.
func (l *Limiter) Enter(conn net.Conn) (leave func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		conn.Close()
		return nil, false
	}
	if len(l.waiting) >= l.capacity {
		v := l.evictionCandidate()
		delete(l.waiting, v)
		v.conn.Close()
	}
	v := &pendingConn{conn: conn, since: time.Now(), from: hostOf(conn.RemoteAddr())}
	l.waiting[v] = struct{}{}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, v)
	}, true
}

// Waiting returns the number of connections held.
func (l *Limiter) Waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting)
}

// Receive accepts connections until the listener or the Limiter is closed, and calls serve for each. serve must not
// block. Accept errors go to onError, at a limited rate.
func (l *Limiter) Receive(from net.Listener, onError func(error), serve func(conn net.Conn, leave func())) {
	next := Accepter{From: from, OnError: onError}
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

// evictionCandidate returns the connection to evict. The caller holds mu.
func (l *Limiter) evictionCandidate() *pendingConn {
	count := map[string]int{}
	for v := range l.waiting {
		count[v.from]++
	}
	var victim *pendingConn
	for v := range l.waiting {
		if victim == nil || count[v.from] > count[victim.from] || count[v.from] == count[victim.from] && v.since.Before(victim.since) {
			victim = v
		}
	}
	return victim
}

// Close closes all held connections, and all that enter later.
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
