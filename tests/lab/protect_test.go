package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A stock kernel outlives its host: the primary loses power while a client talks to the guest, the host comes back and
// is synced, and the guest is switched over to it again.
func TestStockKernelOutlivesItsHost(t *testing.T) {
	for _, cpus := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d-cpu", cpus), func(t *testing.T) { outlive(t, cpus) })
	}
}

func outlive(t *testing.T, cpus int) {
	Need(t)
	ctx := stepTimeout(t)
	// A guest that works all the time, and clients that ask at once, leave a slow host no time to mirror it.
	slow, pause, rest := !CPU("").quick(), 50*time.Millisecond, "1"
	if slow {
		pause, rest = time.Second, "10"
	}
	s := try(ctx, t, Options{Data: stock(ctx, t, rest)})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.must("the guest is created", s.c.Create(ctx, "g", ofStock("--memory", "128M", "--cpus", fmt.Sprint(cpus), "--disk", "size=64M", "--net", "bridge=lan")...))
	if slow { // a stock kernel's start is enough for it: it is mirrored later, when b is on again
		s.must("b is off", b.PowerCut())
	}
	s.must("it is started", s.c.Start(ctx, "g"))
	s.connect(ctx, pause)
	s.must("it talks", s.probe.More(ctx, 10))
	if slow {
		s.must("b is on", b.PowerOn(ctx))
	}
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.must("it talks, protected", s.probe.More(ctx, 40))
	gap, r := s.probe.Sample()
	t.Logf("longest gap %v, report %+v", gap, r)
	if r.CPUs != cpus {
		t.Errorf("the guest has %d CPUs", r.CPUs)
	}
	// The other host is asked first, and may be too busy to answer in time. Nothing has changed then.
	grow := func() error {
		for {
			_, err := s.c.Pollux(ctx, a, "guest", "set", "g", "--disk-size", "0=96M")
			if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "check the resources of") {
				return err
			}
		}
	}
	s.must("its disk grows", grow())
	larger := func() {
		t.Helper()
		for {
			s.must("it talks, with a larger disk", s.probe.More(ctx, 1))
			if _, r := s.probe.Sample(); r.DiskBytes == 96<<20 {
				return
			}
		}
	}
	larger()
	if g, err := s.c.Status(ctx, "g"); err != nil || g.Mode != "protected" {
		t.Errorf("after its disk has grown: %+v, %v", g, err)
	}

	s.must("the plug of a is pulled", a.PowerCut())
	s.must("the guest runs on b", s.c.WaitPrimary(ctx, "g", b))
	s.must("it talks on the same connection", s.probe.More(ctx, 20))
	larger()
	gap, r = s.probe.Sample()
	t.Logf("longest gap %v, report %+v", gap, r)

	s.must("a is on again", a.PowerOn(ctx))
	s.must("the guest is protected again", s.c.WaitProtected(ctx, "g"))
	s.must("it talks", s.probe.More(ctx, 20))
	gap, r = s.probe.Sample()
	t.Logf("longest gap %v, report %+v", gap, r)
	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	s.must("it talks on the same connection", s.probe.More(ctx, 20))
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	gap, r = s.probe.Sample()
	t.Logf("longest gap %v, report %+v", gap, r)
	if r.Blocks == 0 || r.Churned == 0 {
		t.Errorf("the guest has done nothing: %+v", r)
	}
}
