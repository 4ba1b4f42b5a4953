package dataplane

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/connlimit"
)

// control is the process's end of the connection to the daemon. The daemon may restart, and the newest connection wins.
// Messages that can't be sent are dropped: after a reconnect both sides resend what still applies.
type control struct {
	l         net.Listener
	log       *zap.Logger
	hello     func() []ipc.Message // returns the first messages for a new connection
	handle    func(ipc.Message)    // handles a message from the daemon
	onConnect func()               // called after hello has been sent
	queue     chan ipc.Message

	mu     sync.Mutex
	conn   *ipc.Conn
	closed bool
	done   chan struct{}
	wg     sync.WaitGroup
}

func listenControl(path string) (net.Listener, error) {
	// Remove a predecessor's socket. It has no listener, since this process holds the disk locks.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the stale control socket: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, fmt.Errorf("listen for the daemon: %w", err)
	}
	l.SetUnlinkOnClose(false) // refused connections tell the daemon that the guest has stopped
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, fmt.Errorf("protect the control socket: %w", err)
	}
	return l, nil
}

func (c *control) run() {
	c.queue, c.done = make(chan ipc.Message, 256), make(chan struct{})
	c.wg.Go(c.sendLoop)
	c.wg.Go(func() {
		next := connlimit.Accepter{From: c.l, OnError: func(err error) { c.log.Error("accept the daemon's connection", zap.Error(err)) }}
		for {
			conn, ok := next.Next()
			if !ok {
				return
			}
			c.wg.Go(func() { c.serve(ipc.NewConn(conn)) })
		}
	})
}

func (c *control) serve(conn *ipc.Conn) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		conn.Close()
		return
	}
	old := c.conn
	c.conn = conn
	c.mu.Unlock()
	if old != nil {
		old.Close()
	}
	defer c.drop(conn)
	conn.AcceptFiles()
	c.log.Info("daemon connected")
	for _, m := range c.hello() {
		if err := conn.Send(m); err != nil {
			return
		}
	}
	c.onConnect()
	for {
		m, err := conn.Receive()
		if err != nil {
			c.log.Info("daemon gone", zap.Error(err))
			return
		}
		c.handle(m)
	}
}

// drop closes and forgets a failed connection.
func (c *control) drop(conn *ipc.Conn) {
	conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == conn {
		c.conn = nil
	}
}

// send sends a message if a daemon is connected. It does not block.
func (c *control) send(m ipc.Message) {
	select {
	case c.queue <- m:
	default: // the daemon is not reading; important messages are resent
	}
}

func (c *control) sendLoop() {
	for {
		select {
		case m := <-c.queue:
			c.mu.Lock()
			conn := c.conn
			c.mu.Unlock()
			if conn == nil {
				continue
			}
			if err := conn.Send(m); err != nil {
				c.drop(conn)
			}
		case <-c.done:
			return
		}
	}
}

func (c *control) close() {
	c.l.Close()
	c.mu.Lock()
	c.closed = true
	if c.conn != nil {
		c.conn.Close()
	}
	c.mu.Unlock()
	close(c.done)
	c.wg.Wait()
}
