package lab

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

// A server is destroyed while its guest is in use, and one with another name replaces it. The guest survives the next
// host failure as well: on the new host, with the same connection and all that it had made durable. At each stage every
// member reports the guest's state.
func TestServerIsReplaced(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := try(ctx, t, Options{Hosts: []HostOptions{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Data: stock(ctx, t, "1")})
	a, b, c := s.l.Host("a"), s.l.Host("b"), s.l.Host("c")
	s.start(ctx, ofStock("--hosts", "a,b", "--memory", "128M", "--cpus", "1", "--disk", "size=64M", "--net", "bridge=lan")...)
	s.connect(ctx, 50*time.Millisecond)
	s.everywhere(ctx, health.Protected, "", a, b, c)
	s.must("it talks, protected", s.probe.More(ctx, 20))

	s.must("b burns", b.PowerCut())
	s.everywhere(ctx, health.Solo, "guest g is not protected", a, c)
	if out, err := s.c.Pollux(ctx, a, "guest", "protect", "g"); err == nil || !strings.Contains(err.Error(), "guest hosts g a,c") {
		t.Errorf("protect printed %q, %v", out, err)
	}
	out, err := s.c.Pollux(ctx, c, "member", "replace", "b", "c", "--yes")
	s.must("b is replaced: "+out, err)
	s.must("it talks meanwhile", s.probe.More(ctx, 20))
	s.everywhere(ctx, health.Protected, "", a, c)

	s.must("a burns, too", a.PowerCut())
	s.must("the guest runs on c", s.c.WaitPrimary(ctx, "g", c))
	s.must("it talks on the same connection", s.probe.More(ctx, 20))
	s.everywhere(ctx, health.Solo, "guest g is not protected", c)
	if gap, r := s.probe.Sample(); r.Blocks == 0 || r.Churned == 0 {
		t.Errorf("longest gap %v, and the guest has done nothing: %+v", gap, r)
	}
}
