package e2e

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The resource usage that Pollux reports for a real guest matches what the kernel and the guest's client have counted,
// also after a switchover.
func TestLoadIsTrue(t *testing.T) {
	needRealKVM(t, "the kernel accounts for guest time")
	if !session(t) {
		return
	}
	ctx := t.Context()
	stage := newStageWith(t, demo.Options{Standby: 2 * time.Second}) // a reading each second
	guest, err := stage.AwaitProtected(ctx)
	if err != nil {
		t.Fatal(err)
	}
	primary, replica, conn := stage.Node(guest.Primary), stage.Node(guest.Replica), connect(t, stage)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// load waits for two more readings, the second of which has all that was done so far. The guest has run on so many hosts.
	load := func(hosts int) (g console.GuestLoad) {
		t.Helper()
		var seen []string
		for begun := time.Now(); len(seen) < 3; time.Sleep(100 * time.Millisecond) { // a poll
			l, err := stage.Node("w").Client().Load(ctx, "", 60)
			if must(err); time.Since(begun) > waitTimeout {
				t.Fatalf("timed out: no readings: %+v", l)
			}
			if len(l.Guests) == 1 && len(l.Guests[0].Hosts) >= hosts {
				if g = l.Guests[0]; !slices.Contains(seen, fmt.Sprint(g.KnownSeconds)) {
					seen = append(seen, fmt.Sprint(g.KnownSeconds))
				}
			}
		}
		return g
	}
	// replicaTotal waits for the next reading of the replica's host and returns the guest's CPU seconds there. A guest's KnownSeconds is the
	// primary's, and the replica was observed for a different time.
	replicaTotal := func() float64 {
		t.Helper()
		var first float64
		for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) { // a poll
			l, err := stage.Node("w").Client().Load(ctx, replica.Name, 60)
			if must(err); time.Since(begun) > waitTimeout {
				t.Fatalf("timed out: no readings of %s: %+v", replica.Name, l)
			}
			known := l.Hosts[0].KnownSeconds
			if first = cmp.Or(first, known); known != first && len(l.Guests) == 1 {
				return l.Guests[0].Cores * known
			}
		}
	}
	type totals struct{ reported, counted map[string]float64 }
	takeSample := func(hosts int) totals {
		t.Helper()
		g, reported := load(hosts), map[string]float64{}
		for name, mean := range g.Values {
			reported[name] = mean * g.KnownSeconds
		}
		own, err := stage.CPUTime(primary.Name)
		must(err)
		sent, received, err := primary.Traffic(testbed.LAN)
		must(err)
		reported["replica_cores"] = replicaTotal()
		replicaCPU, err := stage.CPUTime(replica.Name)
		must(err)
		reported["primary_cores"] = reported["guest_cores"] + reported["overhead_cores"]
		return totals{reported, map[string]float64{
			"primary_cores": own.Seconds(), "replica_cores": replicaCPU.Seconds(), "net_sent_bytes_per_second": float64(sent), "net_received_bytes_per_second": float64(received),
		}}
	}

	// A reading is older than the kernel's count, so the baseline waits until the replica's work after its first sync has ended.
	before := takeSample(1)
	for range 4 {
		last := before.counted["replica_cores"]
		if before = takeSample(1); before.counted["replica_cores"]-last < 0.03 {
			break
		}
	}
	do := func(command ...string) {
		t.Helper()
		_, err := conn.Do(command...)
		must(err)
	}
	// spend repeats something until the primary has used more CPU time, and returns how much it was in the end.
	spend := func(more time.Duration, again func()) float64 {
		begun, err := stage.CPUTime(primary.Name)
		used := begun
		for ; err == nil && used < begun+more; used, err = stage.CPUTime(primary.Name) {
			again()
		}
		must(err)
		return (used - begun).Seconds()
	}
	value, stored := strings.Repeat("x", 32<<10), 0.0
	spend(500*time.Millisecond, func() {
		do("SET", "k", value)
		do("GET", "k")
		do("GET", "k")
		stored += float64(len(value))
	})
	do("LEDGER.BURN", "1")
	computed := spend(time.Second, func() { time.Sleep(50 * time.Millisecond) })
	do("LEDGER.BURN", "0")
	after := takeSample(1)
	grown := func(of map[string]float64, name string) float64 { return of[name] - before.reported[name] }
	for name, total := range after.counted {
		counted, reported := total-before.counted[name], grown(after.reported, name)
		t.Logf("%s: %.4g reported, %.4g counted", name, reported, counted)
		if math.Abs(reported-counted) > 0.1*counted+0.05 { // the kernel counts CPU time in ticks, and headers of segments on the cable
			t.Errorf("%s add up to %v, and the kernel has counted %v", name, reported, counted)
		}
	}
	written, own := grown(after.reported, "disk_written_bytes_per_second"), grown(after.reported, "guest_cores")
	t.Logf("%.4g bytes written for %.4g stored; %.2f s in the guest, which has computed for %.2f s", written, stored, own, computed)
	if written < 0.99*stored || written > 1.5*stored || own < computed/2 { // its journal has whole sectors
		t.Errorf("%v bytes written for %v stored, %v s in the guest of %v", written, stored, own, computed)
	}

	processes, err := primary.Processes()
	must(err)
	i := slices.IndexFunc(processes, func(p testbed.Process) bool { return slices.Contains(p.Argv, "dataplane") })
	process, err := procfs.NewProc(processes[i].PID)
	must(err)
	for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) { // its heap grows and shrinks
		pages, err := process.ProcSMapsRollup()
		must(err)
		now, err := primary.Client().Load(ctx, primary.Name, 0)
		must(err)
		if len(now.Guests) == 1 && math.Abs(now.Guests[0].Values["memory_bytes"]/float64(pages.Rss)-1) < 0.05 {
			t.Logf("memory: %.4g reported, %.4g counted", now.Guests[0].Values["memory_bytes"], float64(pages.Rss))
			break
		} else if time.Since(begun) > waitTimeout {
			t.Fatalf("its process has %d bytes: %+v", pages.Rss, now)
		}
	}

	// The other process counts from zero: what the guest has done is neither lost nor counted again.
	must(stage.Switchover(ctx))
	moved := takeSample(2)
	for _, name := range []string{"disk_written_bytes_per_second", "net_sent_bytes_per_second"} {
		if math.Abs(moved.reported[name]/after.reported[name]-1) > 0.02 {
			t.Errorf("%s added up to %v, and after a switchover to %v", name, after.reported[name], moved.reported[name])
		}
	}
	for _, args := range [][]string{{"top"}, {"load", guest.Name, "--last", "5m"}, {"load", "--host", primary.Name, "--last", "1h"}} {
		out, err := stage.Node("w").Command(ctx, "", args...)
		if t.Logf("pollux %s\n%s", strings.Join(args, " "), out); err != nil || !strings.Contains(out, " %") {
			t.Errorf("%v: %v", args, err)
		}
	}
}
