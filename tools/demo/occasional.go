package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// The checking clients all have a request in flight when a fault occurs, so none of them sends one during the outage.
// Occasional clients do, one after another, over a span longer than the default silence timeout.
const (
	occasionalClients  = 10
	occasionalInterval = 15 * time.Millisecond
)

// occasional holds connections that are idle between faults.
type occasional [occasionalClients]struct {
	mu   sync.Mutex // faults can overlap
	conn net.Conn
}

// connect opens the connections. They are closed when ctx is done.
func (o *occasional) connect(ctx context.Context, dial func(context.Context) (net.Conn, error)) error {
	for i := range o {
		conn, err := dial(ctx)
		if err != nil {
			return fmt.Errorf("connect an occasional client: %w", err)
		}
		o[i].conn = conn
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	_, err := o.ping(0)() // the guest's side of each connection is committed
	return err
}

// startRequests spreads the clients' requests over an outage. Call the returned function after the outage to get the
// longest wait.
func (o *occasional) startRequests() func() (time.Duration, error) {
	replies := o.ping(occasionalInterval)
	return func() (time.Duration, error) {
		wait, err := replies()
		if err == nil {
			// A retransmission doubles TCP's timeout until a later segment needs none. The next fault must not inherit
			// that backoff.
			_, err = o.ping(0)()
		}
		return wait, err
	}
}

// ping has each client send one request, an interval apart. The returned function waits for the replies, and returns
// the longest wait.
func (o *occasional) ping(interval time.Duration) func() (time.Duration, error) {
	var wg sync.WaitGroup
	waits, errs := make([]time.Duration, len(o)), make([]error, len(o))
	for i := range o {
		wg.Go(func() {
			time.Sleep(time.Duration(i) * interval)
			c := &o[i]
			c.mu.Lock()
			defer c.mu.Unlock()
			sent := time.Now()
			if errs[i] = c.conn.SetDeadline(sent.Add(protectedTimeout)); errs[i] == nil {
				_, errs[i] = lincheck.NewConn(c.conn).Do("PING")
			}
			waits[i] = time.Since(sent)
		})
	}
	return func() (time.Duration, error) {
		wg.Wait()
		return slices.Max(waits), errors.Join(errs...)
	}
}
