package epochs

import (
	"hash/maphash"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
	"github.com/pollux-ha/pollux/vmm/platform"
)

func onlyAcknowledges(frame []byte) bool {
	s, known := segmentOf(frame)
	return known && s.onlyAcknowledges()
}

func TestOnlyAcknowledges(t *testing.T) {
	const fin, syn, push, ack = tcptest.Fin, tcptest.Syn, tcptest.Push, tcptest.Ack
	announcement := append(make([]byte, platform.FrameHeaderBytes+12), 0x80, 0x35) // no TCP at all
	announcement = append(announcement, make([]byte, 46)...)
	for _, test := range []struct {
		name  string
		frame []byte
		want  bool
	}{
		{"an acknowledgement", tcptest.Segment(4, ack, 0, 0), true},
		{"with options", tcptest.Segment(4, ack, 12, 0), true},
		{"by IPv6", tcptest.Segment(6, ack, 12, 0), true},
		{"data", tcptest.Segment(4, ack, 12, 1), false},
		{"data by IPv6", tcptest.Segment(6, push|ack, 0, 700), false},
		{"the end", tcptest.Segment(4, fin|ack, 0, 0), false},
		{"the beginning", tcptest.Segment(4, syn|ack, 20, 0), false},
		{"an announcement", announcement, false},
	} {
		if got := onlyAcknowledges(test.frame); got != test.want {
			t.Errorf("%s: %v", test.name, got)
		}
	}
}

func FuzzSenders(f *testing.F) {
	f.Add(tcptest.Segment(4, tcptest.Ack, 12, 0))
	f.Add(tcptest.Segment(6, tcptest.Ack, 0, 3))
	s := NewSenders(maphash.MakeSeed())
	f.Fuzz(func(_ *testing.T, frame []byte) {
		s.Inbound(frame, 1)
		s.Outbound(frame, 1)
	})
}

// What comes of acknowledgements is learned from what came of others like them.
func TestWhatComesOfAcknowledgements(t *testing.T) {
	var c tcptest.Conn
	reply := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100)
	s := NewSenders(maphash.MakeSeed())
	for round, want := range []Demand{Soon, AtOnce, AtOnce, AtOnce, Soon} {
		epoch := raftstate.Epoch(10 * (round + 1))
		s.Inbound(c.SendCoalesced(round+1), epoch-1) // the NIC coalesces all that have arrived
		if got := s.Outbound(c.Acknowledgement(500), epoch); got != want {
			t.Errorf("round %d, the beginning of a message: %d, not %d", round, got, want)
		}
		if got := s.Outbound(c.Acknowledgement(600), epoch); got != Soon {
			t.Errorf("round %d, a larger window: %d", round, got)
		}
		gone := epoch
		if round == 2 || round == 3 {
			gone-- // more arrives before it has left: a single occurrence means little
		}
		s.Inbound(c.Send(80), gone)
		want = WithReply
		if round == 0 {
			want = Soon
		}
		if got := s.Outbound(c.Acknowledgement(500), epoch+1); got != want {
			t.Errorf("round %d, the end of a message: %d, not %d", round, got, want)
		}
		if got := s.Outbound(reply, epoch+2); got != AtOnce {
			t.Errorf("round %d, a reply: %d", round, got)
		}
	}
}

// Clients that ask all the time are known by the last few epochs.
func TestAllAnswered(t *testing.T) {
	s := NewSenders(maphash.MakeSeed())
	reply := func(client byte, epoch raftstate.Epoch) {
		f := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100)
		f[platform.FrameHeaderBytes+14+20+3] = client // its port
		s.Outbound(f, epoch)
	}
	// A maphash seed can't be fixed, so draw one with which the three clients don't collide in the table.
	for range 100 {
		reply(1, 1)
		reply(2, 1)
		reply(3, 1)
		if s.Waiting(1) == 3 {
			break
		}
		s = NewSenders(maphash.MakeSeed())
	}
	if s = NewSenders(s.seed); s.AllAnswered() {
		t.Error("no client has asked, and all are answered")
	}
	for i, step := range []struct {
		client byte
		epoch  raftstate.Epoch
		all    bool
	}{
		{1, 100, true}, // alone
		{1, 101, true},
		{2, 101, true}, {2, 101, true}, // another one, twice
		{1, 102, false}, {2, 102, true},
		{2, 103, false}, {3, 103, false}, {1, 103, true},
		{1, 105, false},
		{1, 107, true}, // the others have stopped
		{1, 1 << 40, true}, {2, 1 << 40, true},
	} {
		if reply(step.client, step.epoch); s.AllAnswered() != step.all {
			t.Errorf("step %d, client %d in epoch %d: all answered %v", i, step.client, step.epoch, !step.all)
		}
		if !s.Answered(step.epoch) || s.Answered(step.epoch+1) {
			t.Errorf("step %d: epoch %d has the newest answer, and counts for none", i, step.epoch)
		}
	}
}

// One client that asks again and again must not keep waiting for another that asked once.
func TestOnlySeveralWaitingClientsAreGathered(t *testing.T) {
	s, p := NewSenders(maphash.MakeSeed()), New(Limits{}, 0)
	p.Captured(Facts{Gated: true}, &Capture{Dirty: GatherPages})
	for i, step := range []struct {
		client       byte
		epoch, acked raftstate.Epoch
		gathers      bool
	}{{1, 1, 1, false}, {1, 2, 1, false}, {2, 3, 2, true}, {1, 3, 3, true}, {1, 4, 4, false}} {
		s.reply(&s.flows[step.client], step.epoch)
		if n := s.Waiting(step.acked); p.Gathers(n) != step.gathers {
			t.Errorf("step %d: %d clients wait, want gathering: %t", i, n, step.gathers)
		}
	}
}

// A reply that takes several frames is one once its last has come.
func TestReplyOfSeveralFrames(t *testing.T) {
	s := NewSenders(maphash.MakeSeed())
	for i, flags := range []byte{tcptest.Ack, tcptest.Ack, tcptest.Push | tcptest.Ack} {
		s.Outbound(tcptest.Segment(4, flags, 0, 1000), 7)
		if last := i == 2; s.AllAnswered() != last {
			t.Errorf("frame %d: all are answered: %v", i, !last)
		}
	}
}

// Who sends much waits for acknowledgements: each is an answer. What is only acknowledged is none.
func TestAwaitedAcknowledgementsAreAnswers(t *testing.T) {
	var c tcptest.Conn
	s := NewSenders(maphash.MakeSeed())
	for round, want := range []bool{false, true, true} {
		epoch := raftstate.Epoch(10 * (round + 1))
		s.Inbound(c.Send(1000), epoch-1)
		s.Outbound(c.Acknowledgement(500), epoch)
		if s.Answered(epoch) != want || s.AllAnswered() != want {
			t.Errorf("round %d: an answer: %v, and all are answered: %v", round, s.Answered(epoch), s.AllAnswered())
		}
	}
}
