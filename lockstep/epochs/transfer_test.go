package epochs

import (
	"hash/maphash"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
)

// holdDuring returns how long an acknowledgement is held while a frame of the given size arrives every 100 µs.
func holdDuring(transfer time.Duration, frameBytes int) (held time.Duration) {
	p := New(limits, 0)
	p.delay = 2 * time.Millisecond
	for deadline := p.Emitted(Soon, 0); ; held += 100 * time.Microsecond {
		if held < transfer {
			p.Transferred(frameBytes, held)
		}
		if held >= deadline {
			more := p.ExtendHold(held)
			if deadline += more; more == 0 {
				return held
			}
		}
	}
}

func TestAcknowledgementsWaitWhileDataFlows(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		transfer   time.Duration
		frameBytes int
		want       time.Duration
	}{
		"the window is full at once": {ms / 2, 64 << 10, 2 * ms},
		"the window is full later":   {5 * ms, 1500, 6 * ms},
		"a fast transfer":            {time.Hour, 16 << 10, 7 * ms},
		"a slow transfer":            {time.Hour, 1500, maxTransferDelay},
		"small requests":             {time.Hour, 200, 2 * ms},
	} {
		if got := holdDuring(c.transfer, c.frameBytes); got != c.want {
			t.Errorf("%s: held for %v, want %v", name, got, c.want)
		}
	}
}

func TestWhatEndsTheWaitOfAStream(t *testing.T) {
	for name, event := range map[string]func(*Policy){
		"the guest is idle":         (*Policy).GuestIdle,
		"a reply to another client": func(p *Policy) { p.Emitted(AtOnce, 0) },
		"enough data":               func(p *Policy) { p.Transferred(transferEpochBytes, 0) },
	} {
		p, facts := New(limits, 0), Facts{Replica: InSync, Gated: true, Held: true}
		p.delay = time.Millisecond
		p.Emitted(Streaming, 0)
		if p.Transferred(64<<10, 0); p.due(facts) || !p.AwaitsIdle() {
			t.Fatal("a stream's first frame does not wait")
		}
		if event(&p); !p.due(facts) || p.AwaitsIdle() || p.ExtendHold(0) != 0 {
			t.Errorf("%s: the stream still waits", name)
		}
	}
}

func TestOnlyTheRestOfALongReplyIsStreaming(t *testing.T) {
	const segmentBytes = 32 << 10
	s, flags := NewSenders(maphash.MakeSeed()), byte(tcptest.Push|tcptest.Ack)
	for sent := segmentBytes; sent < 2*streamBytes; sent += segmentBytes {
		if got := s.Outbound(tcptest.Segment(4, flags, 0, segmentBytes), 1); (got == Streaming) != (sent > streamBytes) {
			t.Fatalf("demand %d after %d bytes", got, sent)
		}
	}
	if s.Outbound(tcptest.Segment(4, flags, 0, 100), 1) != AtOnce || s.Outbound(tcptest.Segment(4, flags|tcptest.Fin, 0, segmentBytes), 1) != AtOnce {
		t.Error("the end of the reply waits")
	}
}
