package e2e

import (
	"cmp"
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// operation is a row of the table in docs/routine.md.
type operation struct {
	name    string
	prepare func() // begins with a protected guest
	command string // HOST stands for the primary's host
	stops   bool   // it leaves the guest stopped or suspended
	oneCopy bool   // for a moment, by the table
	finish  func(host string)
}

func (r *routine) operations() []operation {
	stop := func() { r.guest("stop", "--yes"); r.twoCopies() }
	const guest = " " + largeGuest
	memory := 32
	return []operation{
		{name: "start", prepare: stop, command: "guest start" + guest},
		{name: "reboot", command: "guest reboot" + guest},
		{name: "more memory", prepare: func() { memory += 2; r.guest("set", "--memory", strconv.Itoa(memory)+"M") }, command: "guest reboot" + guest},
		{name: "resume", prepare: func() { r.guest("suspend"); r.twoCopies() }, command: "guest resume" + guest},
		{name: "stop", command: "guest stop --yes" + guest, stops: true},
		{name: "suspend", command: "guest suspend" + guest, stops: true},
		{name: "switchover", command: "guest switchover" + guest},
		{name: "maintenance", command: "host maintenance on HOST", finish: func(host string) {
			r.command("host", "maintenance", "on", host) // the cut may have come first
			r.command("host", "maintenance", "off", host)
		}},
		{name: "renewal", prepare: r.upgrade, command: "guest renew" + guest, oneCopy: true},
		{name: "forced stop", command: "guest stop --force --yes" + guest, stops: true, oneCopy: true},
		{name: "start after a forced stop", prepare: func() { r.guest("stop", "--force", "--yes") }, command: "guest start" + guest, oneCopy: true},
		{name: "added disk", prepare: func() { stop(); r.guest("set", "--add-disk", "size=1M") }, command: "guest start" + guest, oneCopy: true, finish: func(string) {
			stop()
			r.guest("set", "--remove-disk", "1", "--yes")
			r.guest("start")
		}},
		{name: "second host", prepare: func() { stop(); r.guest("hosts", r.status().CurrentDisk) }, command: "guest hosts" + guest + " a,b", stops: true, oneCopy: true},
	}
}

// A power cut during a routine operation loses no acknowledged write, and a guest with two copies does not need the
// host to return. POLLUX_E2E_ROUTINE_ROUNDS is how often each host is cut in each operation, POLLUX_E2E_ROUTINE selects
// operations by name, and POLLUX_E2E_SEED repeats the delays.
func TestRoutineOperationsWithPowerCuts(t *testing.T) {
	if !session(t) {
		return
	}
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("POLLUX_E2E_SEED"), "1"), 10, 64)
	rounds, roundsErr := strconv.Atoi(cmp.Or(os.Getenv("POLLUX_E2E_ROUTINE_ROUNDS"), "1"))
	if err = cmp.Or(err, roundsErr); err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(seed, 0))
	r := newRoutine(t, "a", "b")
	r.guest("hosts", "a,b")
	for _, op := range r.operations() {
		if !strings.Contains(op.name, os.Getenv("POLLUX_E2E_ROUTINE")) {
			continue
		}
		var takes time.Duration
		r.perform(op, func(_ *console.Guest, command []string) {
			began := time.Now()
			if r.command(command...); op.stops {
				r.twoCopies()
			} else {
				r.protected()
			}
			takes = time.Since(began)
			r.startIfStopped()
		})
		for i := range 2 * rounds {
			r.perform(op, func(g *console.Guest, command []string) {
				r.cutDuring(op, command, []string{g.Primary, g.Replica}[i%2], time.Duration(random.Int64N(int64(takes))))
			})
		}
		r.equalCopies()
		r.guest("start")
	}
}

// perform prepares an operation, and has run execute its command while the client writes. run gets the guest as it was
// before.
func (r *routine) perform(op operation, run func(g *console.Guest, command []string)) {
	g := r.protected()
	r.counting(func() {
		if op.prepare != nil {
			op.prepare()
		}
		run(g, strings.Fields(strings.ReplaceAll(op.command, "HOST", g.Primary)))
		if r.protected(); op.finish != nil {
			op.finish(g.Primary)
		}
	})
	r.count()
}

// startIfStopped waits for a pending stop or suspend, and then starts the guest again.
func (r *routine) startIfStopped() {
	g := r.until("the guest to stop", func(g *console.Guest) bool { return g.Desired == raftstate.DesiredRunning || !g.Assignment.Runs() })
	if g.Desired != raftstate.DesiredRunning {
		r.guest("start", "--no-wait")
	}
}

// cutDuring powers a host off after a delay into a command, and on again once the guest runs without it.
func (r *routine) cutDuring(op operation, command []string, victim string, delay time.Duration) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var operator sync.WaitGroup
	operator.Go(func() { _, _ = r.Node("w").Command(ctx, "", command...) }) // the cut may well make it fail
	r.until("the command", func(g *console.Guest) bool {
		return len(g.Assignment.Spec.Hosts) == 2 && (g.Desired == raftstate.DesiredRunning) != op.stops
	})
	time.Sleep(delay)
	needsVictim := func(g *console.Guest) bool {
		a := &g.Assignment
		return op.oneCopy && (a.Mode == raftstate.Solo && g.Primary == victim || a.HasOneCopy() && g.CurrentDisk == victim)
	}
	r.powerCycle(victim, func() {
		cancel()
		operator.Wait()
		a := r.status().Assignment
		r.t.Logf("%s: %s is cut after %v; the guest is %s on %s in term %d", op.name, victim, delay, a.ReportedMode(), a.Primary.Host, a.Term)
		if needsVictim(r.until("the operation to end", func(g *console.Guest) bool {
			return !op.stops || !g.Assignment.Runs() || g.Desired == raftstate.DesiredRunning || needsVictim(g)
		})) {
			return
		}
		r.startIfStopped()
		g := r.until("the guest to run without "+victim, func(g *console.Guest) bool {
			return g.Mode == raftstate.Solo && g.Primary != victim && !g.Assignment.Reboot || needsVictim(g)
		})
		if !needsVictim(g) {
			before := r.acked.Load()
			r.await("a reply without "+victim, func() bool { return r.acked.Load() > before })
		}
	})
	r.startIfStopped()
}
