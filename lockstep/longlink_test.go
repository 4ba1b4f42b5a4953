package lockstep

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// over makes a connection over a link that takes so long one way, and takes any amount of data.
func over(way time.Duration) (here, there net.Conn) {
	here, a := net.Pipe()
	b, there := net.Pipe()
	carry := func(from, to net.Conn) {
		type piece struct {
			data []byte
			due  time.Time
		}
		pieces := make(chan piece, 10_000)
		go func() {
			defer to.Close()
			for p := range pieces {
				time.Sleep(time.Until(p.due))
				if _, err := to.Write(p.data); err != nil {
					from.Close()
				}
			}
		}()
		defer close(pieces)
		for {
			p := piece{data: make([]byte, 16<<10)}
			n, err := from.Read(p.data)
			if err != nil {
				return
			}
			p.data, p.due = p.data[:n], time.Now().Add(way)
			pieces <- p
		}
	}
	go carry(a, b)
	go carry(b, a)
	return here, there
}

// Over a long link a reply waits for one round trip and little more, also where several clients ask all the time and not together.
func TestRepliesOverALongLink(t *testing.T) {
	const clients, trip, long, pollInterval = 8, 20 * time.Millisecond, 2 * time.Second, 200 * time.Microsecond
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.r.called = func(context.Context, Route) (net.Conn, error) {
			here, there := over(trip / 2)
			go b.r.serve(there)
			return here, nil
		}
		b.protect()
		b.quiet()
		const port = platform.FrameHeaderBytes + 14 + 20 + 3
		reply := func(client int) {
			f := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100)
			f[port] = byte(client)
			b.m.guest(func() { b.m.out.Transmit(0, f) })
		}
		seen := len(b.m.left())
		replies := func(during time.Duration) (n int) {
			for begin := time.Now(); time.Since(begin) < during; time.Sleep(pollInterval) {
				synctest.Wait()
				left := b.m.left()
				for _, f := range left[seen:] {
					if len(f) > port && f[port] < clients {
						n++
						reply(int(f[port]))
					}
				}
				seen = len(left)
			}
			return n
		}
		for client := range clients {
			reply(client)
			time.Sleep(trip / clients)
		}
		replies(long) // until the engine knows the link
		got, best := replies(long), clients*int(long/trip)
		t.Logf("%d replies, and %d if each waited for one round trip", got, best)
		if got < best*8/10 {
			t.Errorf("%d replies in %v to %d clients over a link with a round trip of %v, want nearly %d", got, long, clients, trip, best)
		}
		b.close()
		time.Sleep(trip) // for what is still on its way
	})
}
