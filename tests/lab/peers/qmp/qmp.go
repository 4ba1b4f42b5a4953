// Package qmp sends commands to a running QEMU and receives its guest's events, over the QEMU Machine Protocol.
package qmp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Args are a command's arguments.
type Args = map[string]any

// replyTimeout bounds the wait for a reply. Most commands reply at once, and none waits for the guest.
const replyTimeout = time.Minute

// Conn is a connection to a QEMU. One command is under way at a time.
type Conn struct {
	conn    net.Conn
	answers chan answer

	mu     sync.Mutex
	events []event
}

// answer is any message from QEMU: a reply to a command, an event, or the greeting, which is neither.
type answer struct {
	Return json.RawMessage `json:"return"`
	Error  *struct {
		Class string `json:"class"`
		Desc  string `json:"desc"`
	} `json:"error"`
	event
}

type event struct {
	Event     string          `json:"event"`
	Data      json.RawMessage `json:"data"`
	Timestamp struct {
		Seconds      int64 `json:"seconds"`
		Microseconds int64 `json:"microseconds"`
	} `json:"timestamp"`
}

func (e event) at() time.Time { return time.Unix(e.Timestamp.Seconds, e.Timestamp.Microseconds*1000) }

// Dial connects to a QEMU that has this socket, or is about to make it.
func Dial(ctx context.Context, socket string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for {
		c, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
		if err == nil {
			q := &Conn{conn: c, answers: make(chan answer, 1)}
			go q.listen()
			if _, err = q.Do(ctx, "qmp_capabilities", nil); err != nil {
				c.Close()
				return nil, err
			}
			return q, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("QEMU does not listen: %w", err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Close ends the connection. QEMU goes on.
func (c *Conn) Close() error { return c.conn.Close() }

// listen dispatches QEMU's messages until the connection ends.
func (c *Conn) listen() {
	defer close(c.answers)
	decoder := json.NewDecoder(c.conn)
	for {
		var a answer
		if decoder.Decode(&a) != nil {
			return
		}
		switch {
		case a.Event != "":
			c.mu.Lock()
			c.events = append(c.events, a.event)
			c.mu.Unlock()
		case a.Return != nil || a.Error != nil:
			c.answers <- a
		}
	}
}

// errGone means that QEMU has exited or closed the connection.
var errGone = errors.New("QEMU is gone")

// Do sends a command and returns the reply. If none arrives, the connection is no longer usable.
func (c *Conn) Do(ctx context.Context, command string, arguments Args) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	request := map[string]any{"execute": command}
	if arguments != nil {
		request["arguments"] = arguments
	}
	if err := json.NewEncoder(c.conn).Encode(request); err != nil {
		return nil, fmt.Errorf("%s: %w (%w)", command, errGone, err)
	}
	select {
	case a, ok := <-c.answers:
		switch {
		case !ok:
			return nil, fmt.Errorf("%s: %w", command, errGone)
		case a.Error != nil:
			return nil, fmt.Errorf("%s: %s: %s", command, a.Error.Class, a.Error.Desc)
		}
		return a.Return, nil
	case <-ctx.Done():
		c.Close()
		return nil, fmt.Errorf("%s: QEMU does not answer: %w", command, ctx.Err())
	}
}

// Happened returns the data of the first event of a kind, and whether there was one.
func (c *Conn) Happened(kind string) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.events {
		if e.Event == kind {
			return string(e.Data), true
		}
	}
	return "", false
}

// Pauses returns the durations of the guest's completed pauses that began after since.
func (c *Conn) Pauses(since time.Time) []time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	var took []time.Duration
	var stopped time.Time
	for _, e := range c.events {
		switch {
		case e.at().Before(since):
		case e.Event == "STOP":
			stopped = e.at()
		case e.Event == "RESUME" && !stopped.IsZero():
			took = append(took, e.at().Sub(stopped))
			stopped = time.Time{}
		}
	}
	return took
}
