package e2e

import (
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/tools/trial/demo"
	"github.com/pollux-ha/pollux/internal/tools/trial/testbed"
)

// These tests run a sample of the fault table of tests/pair on real daemons. That table checks the time limits.

// loaded is a protected guest with a client that writes all the time, on one connection.
type loaded struct{ *mirrored }

// patientSilence keeps a busy test machine from causing failovers.
const patientSilence = 2 * time.Second

func newLoaded(t *testing.T, silence time.Duration) loaded {
	t.Helper()
	l := loaded{&mirrored{large: newLarge(t, demo.Options{Silence: silence}, 16<<20, "--test")}}
	l.guest("hosts", "a,b")
	l.protected()
	conn, done := l.connect(), make(chan struct{})
	var client sync.WaitGroup
	client.Go(func() {
		var longest time.Duration
		for n := int64(1); ; n++ {
			began := time.Now()
			if r, err := conn.Do("INCR", "count"); err != nil || r.Number != n {
				t.Errorf("INCR: %+v, %v; want %d", r, err, n)
				return
			}
			longest = max(longest, time.Since(began))
			select {
			case <-done:
				t.Logf("%d writes, longest wait %v", n, longest)
				return
			default:
			}
		}
	})
	t.Cleanup(func() { close(done); client.Wait() })
	l.must(l.Await(t.Context(), "the usual latencies are known", func(s *link.Status) bool { return s.Epochs > 3000 }))
	return l
}

func (l loaded) hasAlarm(host, part string) bool {
	all, err := l.Node("w").Client().Alarms(l.t.Context())
	return err == nil && slices.ContainsFunc(all, func(a console.Alarm) bool {
		return a.Code == alarms.GuestDegraded && a.Guest != "" && a.Host == host && a.Subject == part
	})
}

func (l loaded) awaitAlarm(host, part string) {
	l.t.Helper()
	began := time.Now()
	l.await("an alarm about the "+part+" of "+host, func() bool { time.Sleep(200 * time.Millisecond); return l.hasAlarm(host, part) })
	l.t.Logf("alarm about the %s of %s after %v", part, host, time.Since(began))
}

func (l loaded) hangDisk(role string, seconds float64) {
	l.t.Helper()
	name := l.protected().Name
	_, err := l.Node("a").Client().Fault(l.t.Context(), name, console.FaultRequest{
		Fault: "disk", Copy: role, Confirm: name, Operator: "test", Disk: &link.DiskFault{Kind: link.DiskHangs, Seconds: seconds},
	})
	l.must(err)
}

func (l loaded) isProtectedOn(host string) {
	l.t.Helper()
	if g := l.protected(); g.Primary != host {
		l.t.Fatalf("the guest runs on %s, want %s", g.Primary, host)
	}
}

func TestHungDisks(t *testing.T) {
	if !session(t) {
		return
	}
	l := newLoaded(t, patientSilence)
	l.hangDisk("replica", 40)
	l.awaitAlarm("b", link.PartDisk)
	l.until("the replica is dropped", func(g *console.Guest) bool { return g.Assignment.Replica.IsZero() })
	l.isProtectedOn("a")

	l.hangDisk("primary", 25)
	l.until("the failover", func(g *console.Guest) bool { return g.Primary == "b" })
	l.isProtectedOn("b")
}

func TestStutteringHosts(t *testing.T) {
	if !session(t) {
		return
	}
	const stall, run = 500 * time.Millisecond, 100 * time.Millisecond
	l := newLoaded(t, patientSilence)
	end := l.Node("a").Stutter(stall, run)
	l.awaitAlarm("a", link.PartCPU)
	l.until("the switchover", func(g *console.Guest) bool { return g.Primary == "b" })

	// Now it is the replica that stutters.
	l.guest("on-slow-replica", "drop=2s")
	l.until("the replica is dropped", func(g *console.Guest) bool { return g.Assignment.Replica.IsZero() })
	l.must(end())
	l.isProtectedOn("b")
	l.await("the alarm's end", func() bool { return !l.hasAlarm("a", link.PartCPU) })
}

func TestLossyLink(t *testing.T) {
	if !session(t) {
		return
	}
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft")
	}
	l := newLoaded(t, patientSilence)
	nft := func(commands string) {
		_, err := l.Node("b").Exec(t.Context(), "", "nft", commands)
		l.must(err)
	}
	nft("add table inet loss; add chain inet loss in { type filter hook input priority 0; };" +
		"add rule inet loss in iifname " + string(testbed.Replication) + "0 numgen random mod 100 < 20 drop")
	l.awaitAlarm("b", link.PartLink)
	nft("delete table inet loss")
	l.isProtectedOn("a")
	l.await("the alarm's end", func() bool { return !l.hasAlarm("b", link.PartLink) })
}

func TestBusyMachineMovesNoGuest(t *testing.T) {
	if !session(t) {
		return
	}
	l := newLoaded(t, link.DefaultSilence)
	before := l.protected()
	var hogs sync.WaitGroup
	for range 2 * runtime.NumCPU() {
		hog := exec.CommandContext(t.Context(), "timeout", "60", "sh", "-c", "while :; do :; done")
		l.must(hog.Start())
		hogs.Go(func() { _ = hog.Wait() })
	}
	hogs.Wait()
	if after := l.protected(); after.Assignment.Tenure != before.Assignment.Tenure {
		t.Errorf("the guest has moved in term %d", after.Assignment.Tenure)
	}
}
