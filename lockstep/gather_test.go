package lockstep

import (
	"hash/maphash"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/lockstep/epochs"
)

// On a host with one CPU, over a long link, and after a large epoch, an epoch ends when all clients that send requests
// continuously have been answered, or when one of them has stopped and the others have waited for a while.
func TestEpochsGatherReplies(t *testing.T) {
	const clients, quick = 10, 20 * time.Microsecond
	for _, test := range []struct {
		name   string
		oneCPU bool
		stops  bool
		think  time.Duration // from one reply to the next
		link   time.Duration // its round trip
		pages  int           // that the first requests dirty
		epochs uint64        // for the replies to two rounds of requests
	}{
		{"one CPU", true, false, quick, 0, 0, 2},
		{"one CPU, and a client that stops", true, true, quick, 0, 0, 2},
		{"one CPU, and replies that take longer than an epoch", true, false, 400 * time.Microsecond, 0, 0, 2},
		{"several CPUs", false, false, quick, 0, 0, 3},
		{"several CPUs and large epochs", false, false, quick, 0, epochs.GatherPages, 2},
		{"the same, and a client that stops", false, true, quick, 0, epochs.GatherPages, 2},
		{"several CPUs and a long link", false, false, quick, 20 * time.Millisecond, 0, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, 0)
				b.e.cfg.SingleCPU = test.oneCPU
				b.protect()
				b.quiet()
				b.e.mu.Lock()
				for range 50 {
					b.e.epochs.Acknowledged(time.Millisecond, test.link)
				}
				b.e.mu.Unlock()
				b.e.mu.Lock()
				b.e.senders = epochs.NewSenders(seedWithoutCollisions(clients, replyTo))
				b.e.mu.Unlock()
				before := b.status().Epochs
				for page := range test.pages {
					b.m.writePage(page, 1)
				}
				b.m.guest(func() {
					for client := range clients {
						b.m.out.Transmit(0, replyTo(client))
					}
				})
				b.until("the first replies left", func() bool { return len(b.m.left()) == clients })
				again := clients
				if test.stops {
					again--
				}
				for client := range again {
					time.Sleep(test.think)
					b.m.guest(func() { b.m.out.Transmit(0, replyTo(client)) })
				}
				b.until("all replies left", func() bool { return len(b.m.left()) == clients+again })
				if n := b.status().Epochs - before; (test.oneCPU || test.link > 0 || test.pages > 0) && n != test.epochs || n < test.epochs {
					t.Errorf("%d epochs, want %d", n, test.epochs)
				}
				b.close()
			})
		})
	}
}

// seedWithoutCollisions gives each client its own entry in Senders. Two that share one can cost an epoch.
func seedWithoutCollisions(clients int, reply func(client int) []byte) maphash.Seed {
	for {
		seed := maphash.MakeSeed()
		s := epochs.NewSenders(seed)
		for client := range clients {
			s.Outbound(reply(client), 1)
		}
		if s.Waiting(1) == clients {
			return seed
		}
	}
}
