package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

const bulkFailovers = 50

// exchangeValues replaces a key's value with new random data until ctx ends, and checks each value that comes back.
func exchangeValues(ctx context.Context, c *lincheck.Conn, client byte, moved *atomic.Int64) error {
	random, value, previous := rand.NewChaCha8([32]byte{client}), make([]byte, 60000), ""
	for ctx.Err() == nil {
		_, _ = random.Read(value)
		reply, err := c.Do("GETSET", fmt.Sprint("bulk", client), string(value))
		if err != nil {
			return err
		}
		if reply.Text != previous {
			return fmt.Errorf("got %d bytes that are not the previous value: %.40q", len(reply.Text), reply.Text)
		}
		previous = string(value)
		moved.Add(int64(len(value)))
	}
	return nil
}

// Clients upload and download without a pause, on the same connections throughout. Two of three failovers are for a
// killed process, and the others are switchovers.
func TestFailoversDuringBulkTransfers(t *testing.T) {
	if !session(t) {
		return
	}
	l := newLarge(t, demo.Options{}, 32<<20)
	l.guest("hosts", "a,b")
	l.protected()
	var moved atomic.Int64
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for client := range byte(4) {
		c := l.connect()
		clients.Go(func() {
			if err := exchangeValues(ctx, c, client, &moved); err != nil && t.Context().Err() == nil {
				t.Errorf("client %d: %v", client, err)
			}
		})
	}
	transfer := func() {
		until := moved.Load() + 2<<20
		l.await("more transfers", func() bool { return moved.Load() >= until || t.Failed() })
	}
	for n := 0; n < bulkFailovers && !t.Failed(); n++ {
		before := l.protected()
		if transfer(); n%3 == 2 {
			l.must(l.Switchover(ctx))
		} else {
			l.must(l.KillPrimary(ctx))
		}
		_, err := l.AwaitGuest(ctx, "the failover", func(g *console.Guest) bool { return g.Term > before.Term })
		l.must(err)
	}
	transfer()
	stop()
	clients.Wait()
	t.Logf("%d failovers, %d MiB in each direction", bulkFailovers, moved.Load()>>20)
}
