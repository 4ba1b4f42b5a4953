// Package caller is a client of the lab's small guest: it notices whether the guest goes on as if nothing had happened.
package caller

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"
)

// Report is what the guest's probe reports; see tests/lab/probe.
type Report struct {
	Line, Boot        string
	Uptime            int64
	CPUs              int
	Backwards, JumpNS int64
	Churned, Wrong    int64
	Blocks, Found     int64
	DiskError         string
	DiskBytes         int64
}

// Caller asks the probe over one connection, again and again, and remembers what was wrong.
type Caller struct {
	conn  net.Conn
	in    *json.Decoder
	pause time.Duration

	mu      sync.Mutex
	n       int
	gap     time.Duration // the longest between two answers, since the last sample
	answer  time.Time
	last    Report
	failure error
	changed chan struct{}
}

// New begins to ask, with a pause after each answer. The connection leads to the probe's port 7.
func New(conn net.Conn, pause time.Duration) *Caller {
	c := &Caller{conn: conn, in: json.NewDecoder(bufio.NewReader(conn)), pause: pause, answer: time.Now(), changed: make(chan struct{}, 1)}
	go c.talk()
	return c
}

// Close ends the connection.
func (c *Caller) Close() error { return c.conn.Close() }

func (c *Caller) talk() {
	for ; ; time.Sleep(c.pause) {
		if err := c.ask(); err != nil {
			c.mu.Lock()
			c.failure = err
			c.mu.Unlock()
			return
		}
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
}

func (c *Caller) ask() error {
	line := fmt.Sprintf("question %d", c.n)
	if _, err := fmt.Fprintln(c.conn, line); err != nil {
		return fmt.Errorf("after %d answers: %w", c.n, err)
	}
	var r Report
	if err := c.in.Decode(&r); err != nil {
		return fmt.Errorf("after %d answers: %w", c.n, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.last
	c.last = r
	c.n++
	now := time.Now()
	c.gap, c.answer = max(c.gap, now.Sub(c.answer)), now
	switch {
	case r.Line != line:
		return fmt.Errorf("answer %d is to %q", c.n, r.Line)
	case before.Boot != "" && r.Boot != before.Boot:
		return fmt.Errorf("answer %d comes from another start of the guest", c.n)
	case r.Uptime < before.Uptime, r.Churned < before.Churned, r.Blocks < before.Blocks:
		return fmt.Errorf("answer %d: the guest went back from %+v to %+v", c.n, before, r)
	case r.Backwards > 0 || r.Wrong > 0 || r.DiskError != "":
		return fmt.Errorf("answer %d: the guest has seen harm: %+v", c.n, r)
	}
	return nil
}

// More waits for further answers. Its error is the first thing that was wrong, whenever that was.
func (c *Caller) More(ctx context.Context, answers int) error {
	c.mu.Lock()
	want := c.n + answers
	c.mu.Unlock()
	for {
		c.mu.Lock()
		n, failure, waited := c.n, c.failure, time.Since(c.answer)
		c.mu.Unlock()
		switch {
		case failure != nil:
			return failure
		case n >= want:
			return nil
		}
		select {
		case <-c.changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return fmt.Errorf("no answer for %.1f s, after %d: %w", waited.Seconds(), n, ctx.Err())
		}
	}
}

// Sample returns the longest gap since the last sample, and the newest report.
func (c *Caller) Sample() (time.Duration, Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.gap
	c.gap = 0
	return g, c.last
}
