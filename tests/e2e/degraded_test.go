package e2e

import (
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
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
	l.must(l.Await(t.Context(), "the usual latencies are known", func(s *ipc.Status) bool { return s.Epochs > 3000 }))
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
		Fault: "disk", Copy: role, Confirm: name, Operator: "test", Disk: &ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: seconds},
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
	l.awaitAlarm("b", ipc.PartDisk)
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
	l.awaitAlarm("a", ipc.PartCPU)
	l.until("the switchover", func(g *console.Guest) bool { return g.Primary == "b" })

	// Now it is the replica that stutters.
	l.guest("on-slow-replica", "drop=2s")
	l.until("the replica is dropped", func(g *console.Guest) bool { return g.Assignment.Replica.IsZero() })
	l.must(end())
	l.isProtectedOn("b")
	l.await("the alarm's end", func() bool { return !l.hasAlarm("a", ipc.PartCPU) })
}

func needNft(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft")
	}
}

// losePackets drops a fifth of a host's packets. Each rule is a hook of nft and a match.
func (l loaded) losePackets(host string, rules ...string) (end func()) {
	nft := func(commands string) {
		_, err := l.Node(host).Exec(l.t.Context(), "", "nft", commands)
		l.must(err)
	}
	commands := "add table inet loss"
	for _, r := range rules {
		hook, _, _ := strings.Cut(r, " ")
		commands += fmt.Sprintf("; add chain inet loss %s { type filter hook %[1]s priority 0; }; add rule inet loss %s numgen random mod 100 < 20 drop", hook, r)
	}
	nft(commands)
	return func() { nft("delete table inet loss") }
}

// A host loses packets to and from all other members. The guest leaves that host, and never moves onto it.
func TestLossyMember(t *testing.T) {
	if !session(t) {
		return
	}
	needNft(t)
	runs := 20
	if testing.Short() {
		runs = 3
	}
	l := newLoaded(t, 400*time.Millisecond) // two retransmissions in a row exceed it
	links := fmt.Sprintf("{ %s0, %s0 }", testbed.Cluster, testbed.Replication)
	for _, role := range []string{"replica", "primary"} {
		off := 0
		for run := range runs {
			// A new replica has no memory of the last run's loss.
			before := l.protected()
			_, err := l.Node("w").Client().Fault(t.Context(), before.Name, console.FaultRequest{
				Fault: "process", Copy: "replica", Confirm: before.Name, Operator: "test", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled},
			})
			l.must(err)
			l.until("the replica's end", func(g *console.Guest) bool { return g.Assignment.Replica != before.Assignment.Replica })
			a := l.protected().Assignment
			lossy := map[string]string{"replica": a.Replica.Host, "primary": a.Primary.Host}[role]
			end := l.losePackets(lossy, "input iifname "+links, "output oifname "+links)
			l.until("the loss of the stream", func(g *console.Guest) bool { return g.Assignment.Term > a.Term })
			end()
			if after := l.protected().Assignment; after.Primary.Host == lossy {
				t.Errorf("%s, run %d: the guest runs on the lossy host %s", role, run, lossy)
			} else {
				off++
			}
		}
		t.Logf("loss at the %s: the guest was off the lossy host in %d of %d runs", role, off, runs)
	}
}

func TestLossyLink(t *testing.T) {
	if !session(t) {
		return
	}
	needNft(t)
	l := newLoaded(t, patientSilence)
	end := l.losePackets("b", "input iifname "+string(testbed.Replication)+"0")
	l.awaitAlarm("b", ipc.PartLink)
	end()
	l.isProtectedOn("a")
	l.await("the alarm's end", func() bool { return !l.hasAlarm("b", ipc.PartLink) })
}

func TestBusyMachineMovesNoGuest(t *testing.T) {
	if !session(t) {
		return
	}
	l := newLoaded(t, ipc.DefaultSilence)
	before := l.protected()
	var hogs sync.WaitGroup
	for range 2 * runtime.NumCPU() {
		hog := exec.CommandContext(t.Context(), "timeout", "60", "sh", "-c", "while :; do :; done")
		l.must(hog.Start())
		hogs.Go(func() { _ = hog.Wait() })
	}
	hogs.Wait()
	if after := l.protected(); after.Assignment.PrimaryTerm != before.Assignment.PrimaryTerm {
		t.Errorf("the guest has moved in term %d", after.Assignment.PrimaryTerm)
	}
}
