package lab

import (
	"context"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
)

// answers has a client talk to the guest on a new connection, and returns how many blocks were on its disk when it started.
func answers(ctx context.Context, s *trial) (found int64) {
	s.Helper()
	s.connect(ctx, 50*time.Millisecond)
	s.must("it talks", s.probe.More(ctx, 20))
	_, r := s.probe.Sample()
	return r.Found
}

// fails cuts the power of the hosts, in this order, and returns how many blocks the guest had acknowledged to the
// client.
func fails(s *trial, hosts ...*Host) (acked int64) {
	s.Helper()
	for _, h := range hosts {
		s.must("the plug of "+h.Name+" is pulled", h.PowerCut())
	}
	s.probe.Close()
	_, r := s.probe.Sample()
	return r.Blocks
}

// A site loses power, and its hosts come back in various orders until the guest can run again. It has all that it had
// made durable, and at each stage every member reports its state.
func TestSiteLosesItsPower(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := try(ctx, t, Options{Data: stock(ctx, t, "10")})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.start(ctx, ofStock("--memory", "128M", "--cpus", "1", "--disk", "size=64M", "--net", "bridge=lan")...)
	answers(ctx, s)
	s.everywhere(ctx, health.Protected, "", a, b)
	s.must("it talks, protected", s.probe.More(ctx, 20))

	// The replica first, so that the primary's disk is the newer one.
	acked := fails(s, b, a)
	s.everywhere(ctx, health.Unknown, "quorum needs") // the witness alone
	s.must("the primary's host is back", a.PowerOn(ctx))
	s.everywhere(ctx, health.Down, "pollux guest start g --host a --host-off b --accept-loss", a)
	// The status shows "down" before Raft has committed a's report. Without that report, b cannot know that the primary
	// has exited.
	_, err := s.c.Wait(ctx, "g", "has no primary process", func(g *console.Guest) bool { return g.Assignment.IsGone(g.Assignment.Primary) })
	s.must("the primary's exit is committed", err)
	s.must("its plug is pulled again", a.PowerCut())
	s.must("the replica's host is back", b.PowerOn(ctx))
	s.everywhere(ctx, health.Lost, "pollux guest start g --host b --accept-loss", b)
	s.c.WitnessOff()
	s.everywhere(ctx, health.Unknown, "quorum needs", b)
	s.must("both hosts are back", a.PowerOn(ctx))
	s.everywhere(ctx, health.Unprotected, "bring the missing voters back", a, b)
	s.must("the witness is back", s.c.WitnessOn(ctx))
	s.everywhere(ctx, health.Protected, "", a, b)
	found := answers(ctx, s)
	if t.Logf("the guest had acknowledged %d blocks, and found %d", acked, found); acked == 0 || found < acked {
		t.Error("something is lost that the guest had made durable")
	}
}
