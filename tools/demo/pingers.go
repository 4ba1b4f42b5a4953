package demo

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// PingConnections is the number of connections of Pingers.
	PingConnections = 400
	pingInterval    = time.Millisecond
	// concurrentDials keeps the connection requests within a server's backlog.
	concurrentDials = 16
	// minRetransmission is less than any wait that includes a TCP retransmission.
	minRetransmission = 100 * time.Millisecond
)

// Pingers are clients that send requests throughout an outage: one per millisecond, on each of their connections in
// turn. Clients that wait for a reply before their next request can't show whether those get lost. The server must
// answer each line with a line.
type Pingers [PingConnections]pinger

type pinger struct {
	busy    sync.Mutex
	conn    net.Conn
	replies *bufio.Reader
}

// NewPingers opens the connections. They are closed when ctx is done.
func NewPingers(ctx context.Context, dial func(context.Context) (net.Conn, error)) (*Pingers, error) {
	p := new(Pingers)
	var dials errgroup.Group
	dials.SetLimit(concurrentDials)
	for i := range p {
		dials.Go(func() error {
			conn, err := dial(ctx)
			if err != nil {
				return fmt.Errorf("open connection %d of %d: %w", i+1, len(p), err)
			}
			context.AfterFunc(ctx, func() { conn.Close() })
			p[i].conn, p[i].replies = conn, bufio.NewReader(conn)
			_, err = p[i].ping() // the guest's side of the connection is committed
			return err
		})
	}
	return p, dials.Wait()
}

// Start sends requests until ctx is done. longest waits for that and for all replies, and returns the longest wait.
func (p *Pingers) Start(ctx context.Context) (longest func() (time.Duration, error)) {
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		slowest time.Duration
		failure error
	)
	request := func(c *pinger) {
		defer c.busy.Unlock()
		wait, err := c.ping()
		if err == nil && wait >= minRetransmission {
			// A retransmission doubles TCP's timeout until a later segment needs none. The next outage must not inherit
			// that backoff.
			_, err = c.ping()
		}
		mu.Lock()
		defer mu.Unlock()
		slowest, failure = max(slowest, wait), cmp.Or(failure, err)
	}
	wg.Go(func() {
		tick := time.NewTicker(pingInterval)
		defer tick.Stop()
		for turn := 0; ctx.Err() == nil; turn++ {
			if c := &p[turn%len(p)]; c.busy.TryLock() {
				wg.Go(func() { request(c) })
			}
			<-tick.C
		}
	})
	return func() (time.Duration, error) {
		wg.Wait()
		return slowest, failure
	}
}

// ping sends a request, and returns the time until its reply.
func (c *pinger) ping() (time.Duration, error) {
	sent := time.Now()
	err := c.conn.SetDeadline(sent.Add(protectedTimeout))
	if err == nil {
		_, err = io.WriteString(c.conn, "PING\r\n")
	}
	if err == nil {
		_, err = c.replies.ReadString('\n')
	}
	return time.Since(sent), err
}
