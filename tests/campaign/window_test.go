package campaign

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// server is a small Redis.
type server struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu       sync.Mutex
	data     map[string]string
	accepted int
}

func newServer(t *testing.T) *server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &server{listener: l, data: make(map[string]string)}
	s.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			s.mu.Lock()
			s.accepted++
			s.mu.Unlock()
			s.wg.Go(func() { s.serve(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		s.wg.Wait()
	})
	return s
}

func (s *server) dial(ctx context.Context) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", s.listener.Addr().String())
}

func (s *server) serve(c net.Conn) {
	defer c.Close()
	conn := lincheck.NewConn(c)
	for {
		q, err := conn.Receive() // a request looks like a reply
		if err != nil {
			return
		}
		if _, err := c.Write([]byte(s.execute(q.Items))); err != nil {
			return
		}
	}
}

func (s *server) execute(q []lincheck.Reply) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok := s.data[q[1].Text]
	switch q[0].Text {
	case "GET":
		if !ok {
			return "$-1\r\n"
		}
		return "$" + strconv.Itoa(len(value)) + "\r\n" + value + "\r\n"
	case "SET":
		s.data[q[1].Text] = q[2].Text
		return "+OK\r\n"
	case "APPEND":
		s.data[q[1].Text] = value + q[2].Text
		return ":" + strconv.Itoa(len(value+q[2].Text)) + "\r\n"
	case "INCR":
		n, _ := strconv.Atoi(value)
		s.data[q[1].Text] = strconv.Itoa(n + 1)
		return ":" + s.data[q[1].Text] + "\r\n"
	}
	return "-ERR unknown\r\n"
}

func (s *server) connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted
}

func playWindow(t *testing.T, l *lines, number int, meanwhile func(*window)) *windowResult {
	t.Helper()
	w, err := openWindow(t.Context(), l, number, Options{Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	meanwhile(w)
	if err := w.served(t.Context(), w.recorder.Now(), time.Minute); err != nil {
		t.Fatal(err)
	}
	j, err := w.close(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func TestWindows(t *testing.T) {
	s := newServer(t)
	l := newLines(s.dial)
	t.Cleanup(l.close)
	clients := Options{}.clients()
	a := newArchive(1)
	for number := range 3 {
		j := playWindow(t, l, number, func(*window) {})
		if !j.Good() || j.resets != 0 || j.errors != 0 || len(j.values) == 0 {
			t.Errorf("window %d: %+v", number, j)
		}
		a.add(j.values)
	}
	// The clients of all windows have used the same connections.
	if n := s.connections(); n != clients {
		t.Errorf("%d connections for %d clients", n, clients)
	}
	// A guest that has been reset knows none of them.
	j := playWindow(t, l, 3, func(w *window) { l.cut() })
	if !j.Good() || j.resets == 0 || j.resets > clients {
		t.Errorf("cut connections: %d resets, %+v", j.resets, j.Report)
	}

	if lost, err := a.check(t.Context(), s.dial, len(a.keys)); err != nil || len(lost) > 0 {
		t.Errorf("%v, %v", lost, err)
	}
	s.mu.Lock()
	s.data[a.keys[0]] = "older"
	delete(s.data, a.keys[1])
	s.mu.Unlock()
	if lost, err := a.check(t.Context(), s.dial, len(a.keys)); err != nil || len(lost) != 2 {
		t.Errorf("two keys of earlier windows are not what they were: %v, %v", lost, err)
	}
}

// A request that never gets its reply is not waited for beyond the timeout.
func TestWindowWithoutReplies(t *testing.T) {
	s := newServer(t)
	l := newLines(s.dial)
	t.Cleanup(l.close)
	w, err := openWindow(t.Context(), l, 0, Options{Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock() // from here on it answers no request
	if _, err := w.close(t.Context(), 10*time.Millisecond); err == nil {
		t.Error("a window without replies is closed as if all were well")
	}
	s.mu.Unlock()
	<-w.done
}

// A client that times out between two requests loses its connection, whichever client gets it next.
func TestLineIsLentToOneClient(t *testing.T) {
	s := newServer(t)
	l := newLines(s.dial)
	t.Cleanup(l.close)
	first, err := l.get(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	first.Close()
	second, err := l.get(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the first client can still write: %v", err)
	}
	if _, err := lincheck.NewConn(second).Do("GET", "key"); err != nil || s.connections() != 1 {
		t.Errorf("the second client: %v, %d connections", err, s.connections())
	}
}
