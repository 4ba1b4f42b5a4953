package lockstep

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
)

// Acknowledgements wait for one another, and for a reply, but not for long.
func TestAcknowledgementsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.quiet()
		// How long output waits for its epoch, and how often until polls.
		const wait, pollInterval = 10 * time.Millisecond, 5 * time.Millisecond
		reply := string(tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100))
		var c tcptest.Conn
		const begin, end = 1448, 80 // of a message
		for _, test := range []struct {
			name  string
			sends int
			acks  int
			reply bool
			wait  time.Duration
		}{
			{"acknowledgements", 0, 3, false, wait},
			{"a reply among them", 0, 1, true, 0},
			{"that of a beginning", begin, 1, false, wait},
			{"that of an end", end, 1, false, wait},
			{"the reply", 0, 0, true, 0},
			{"that of another beginning", begin, 1, false, 0},
			{"that of another end", end, 1, false, 8 * wait},
			{"another reply", 0, 0, true, 0},
			{"that of a third end", end, 1, false, 8 * wait},
			{"the same once more", 0, 1, false, wait}, // something is missing
		} {
			before, left, began := b.status().EpochCaptured, len(b.m.left()), time.Now()
			b.e.mu.Lock()
			for range 200 { // until no older delay counts
				b.e.epochs.Acknowledged(wait, 0)
			}
			b.e.mu.Unlock()
			if test.sends > 0 {
				b.m.receive(0, c.Send(test.sends))
			}
			frames := slices.Repeat([]string{string(c.Acknowledgement(1))}, test.acks)
			if test.reply {
				frames = append(frames, reply)
			}
			for _, f := range frames {
				b.m.send(f)
			}
			b.until(test.name+" leave", func() bool { return len(b.m.left()) == left+len(frames) })
			if d := time.Since(began); d < test.wait || d > test.wait+pollInterval {
				t.Errorf("%s left after %v, not %v", test.name, d, test.wait)
			}
			if n := uint64(b.status().EpochCaptured - before); n != 1 {
				t.Errorf("%s took %d epochs", test.name, n)
			}
		}
		b.close()
	})
}
