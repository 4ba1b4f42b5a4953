package epochs

import (
	"hash/maphash"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// What things take in a pair, beside the link.
const (
	lanTakes     = 100 * time.Microsecond // a reply to its client, and the client's next request to the guest
	requestTakes = 20 * time.Microsecond  // of the guest's time
	pauseTakes   = 100 * time.Microsecond
	sendingTakes = 100 * time.Microsecond // to encode an epoch, and for the replica to check it
)

// pair is a protected guest whose clients ask again as soon as they have been answered.
type pair struct {
	mu      sync.Mutex
	policy  Policy
	senders *Senders
	link    time.Duration // its round trip
	began   time.Time

	captured, acked raftstate.Epoch
	held            []reply       // in the running epoch
	busy            time.Duration // until then the guest has something to do
	sending         time.Duration // and the sender
	holdTimer       *time.Timer
	gathering       *time.Timer

	replies, epochs int
	waited          time.Duration
	mostInFlight    int
}

type reply struct {
	client int
	made   time.Duration
}

func (p *pair) now() time.Duration { return time.Since(p.began) }

func (p *pair) after(d time.Duration, do func()) *time.Timer {
	return time.AfterFunc(d, func() { p.step(do) })
}

func (p *pair) step(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
	p.kick()
}

func (p *pair) facts() Facts {
	return Facts{Replica: InSync, Gated: true, Acked: p.acked, InFlight: int(p.captured - p.acked), Held: len(p.held) > 0}
}

// soon calls do after a while, and not when the timer's last call was due.
func (p *pair) soon(t **time.Timer, d time.Duration, do func()) {
	if *t != nil {
		(*t).Stop()
	}
	*t = p.after(d, do)
}

func (p *pair) ask(client int) {
	p.after(lanTakes, func() {
		p.busy = max(p.busy, p.now()) + requestTakes
		p.after(p.busy-p.now(), func() {
			p.held = append(p.held, reply{client, p.now()})
			f := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100)
			f[platform.FrameHeaderBytes+14+20+3] = byte(client) // its port
			demand := p.senders.Outbound(f, p.captured+1)
			if p.policy.Gathering() && p.senders.AllAnswered() {
				p.policy.Gathered()
			}
			if d := p.policy.Emitted(demand, p.now()); d > 0 {
				p.soon(&p.holdTimer, d, p.policy.HoldExpired)
			}
		})
	})
}

func (p *pair) kick() {
	if p.policy.NeedsPause(p.facts()) {
		// No timer: Go 1.26 fires one that is due at once beside the bubble's others, with the same context of the race detector, which crashes.
		go p.step(p.pause)
	}
}

func (p *pair) pause() {
	defer func() { p.policy.Resumes(p.facts()) }()
	if !p.policy.Paused(p.facts()) {
		return
	}
	p.captured++
	p.epochs++
	number, replies, at := p.captured, p.held, p.now()
	p.held = nil
	p.policy.Captured(p.facts(), &Capture{Number: number, At: at, HasFrames: true})
	p.mostInFlight = max(p.mostInFlight, int(p.captured-p.acked))
	p.busy = max(p.busy, at) + pauseTakes
	sent := max(p.sending, at+pauseTakes) + sendingTakes
	p.sending = sent
	p.after(sent+p.link-at, func() {
		p.acked = number
		if p.policy.Gathers(p.senders.Waiting(number)) && p.senders.Answered(number) {
			p.soon(&p.gathering, p.policy.Gather(p.now()), func() { p.policy.StillGathers(p.now()) })
		}
		p.policy.Acknowledged(p.now()-at, p.now()-sent)
		for _, r := range replies {
			p.replies++
			p.waited += p.now() - r.made
			p.ask(r.client)
		}
	})
}

// A reply waits for little more than one round trip, however long the link is and however many clients there are. On a short link no
// epoch ends while another one is on its way: that would cost more than it is worth.
func TestRepliesWaitForOneRoundTrip(t *testing.T) {
	for _, test := range []struct {
		link    time.Duration
		clients int
		waits   float64 // round trips, at most
		epochs  int     // a second, at most
		flight  int     // the same, on their way
	}{
		{100 * time.Microsecond, 50, 6, 4000, 1},
		{time.Millisecond, 50, 2.3, 1000, 1},
		{5 * time.Millisecond, 1, 1.1, 200, 1},
		{5 * time.Millisecond, 4, 1.2, 600, 3},
		{5 * time.Millisecond, 50, 1.2, 600, 3},
		{20 * time.Millisecond, 1, 1.05, 50, 1},
		{20 * time.Millisecond, 4, 1.2, 150, 3},
		{20 * time.Millisecond, 50, 1.2, 150, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &pair{policy: New(limits, 0), senders: NewSenders(maphash.MakeSeed()), link: test.link, began: time.Now()}
			measure := func(seconds int) {
				p.mu.Lock()
				p.replies, p.epochs, p.waited, p.mostInFlight = 0, 0, 0, 0
				p.mu.Unlock()
				time.Sleep(time.Duration(seconds) * time.Second)
			}
			p.mu.Lock()
			for client := range test.clients {
				p.ask(client)
			}
			p.mu.Unlock()
			measure(2) // until the policy knows the link
			measure(5)
			p.mu.Lock()
			waits := p.waited.Seconds() / float64(max(1, p.replies)) / test.link.Seconds()
			t.Logf("a round trip of %v, %d clients: a reply waits for %.2f of them; %d replies and %d epochs a second, %d in flight",
				test.link, test.clients, waits, p.replies/5, p.epochs/5, p.mostInFlight)
			if waits > test.waits || p.epochs/5 > test.epochs || p.mostInFlight > test.flight {
				t.Errorf("want at most %.2f round trips, %d epochs a second, %d in flight", test.waits, test.epochs, test.flight)
			}
			p.mu.Unlock()
		})
	}
}
