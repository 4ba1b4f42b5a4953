package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// counter is a client of a guest whose mode allows lockstep. It counts on one connection, whatever happens.
type counter struct {
	*demo.Stage
	t     *testing.T
	conn  *lincheck.Conn
	count int64
}

// until repeats requests until the primary reports the wanted status. With differs the answer is the time in
// microseconds.
func (c *counter) until(what string, differs bool, wanted func(*ipc.Status) bool) *ipc.Status {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < 4*waitTimeout; {
		if differs {
			if _, err := c.conn.Do("LEDGER.TIME"); err != nil {
				c.t.Fatal(err)
			}
		} else {
			c.counts()
		}
		if p := c.Primary(); p != nil && p.Lockstep != nil && wanted(p) {
			return p
		}
	}
	c.t.Fatalf("waited in vain until %s: %+v", what, c.Primary())
	return nil
}

func (c *counter) counts() {
	c.t.Helper()
	c.count++
	if r, err := c.conn.Do("INCR", "count"); err != nil || r.Number != c.count {
		c.t.Fatalf("the guest counts %+v, %v; want %d", r, err, c.count)
	}
}

// agrees counts until answers have left without an epoch.
func (c *counter) agrees() {
	c.t.Helper()
	before := c.until("the guest is in lockstep", false, demo.InLockstep)
	c.until("a hundred answers more have left than there were epochs", false, func(p *ipc.Status) bool {
		return p.Lockstep.Agreed+before.Epochs > before.Lockstep.Agreed+p.Epochs+100
	})
}

func (c *counter) expectOutput(want ...string) {
	c.t.Helper()
	out, err := c.Node("w").Command(c.t.Context(), "", "guest", "status", demo.GuestName)
	for _, s := range want {
		if err != nil || !strings.Contains(out, s) {
			c.t.Errorf("the status lacks %q: %v\n%s", s, err, out)
		}
	}
}

// A guest's status reports lockstep accurately, and no answer that was released in lockstep is forgotten.
func TestLockstep(t *testing.T) {
	if !session(t) {
		return
	}
	ctx := t.Context()
	stage := newStageWith(t, demo.Options{Mode: raftstate.Lockstep, Silence: 2 * time.Second})
	c := &counter{Stage: stage, t: t, conn: connect(t, stage)}
	c.until("a trial has failed", true, func(p *ipc.Status) bool {
		return strings.Contains(p.Lockstep.Why, "responses of primary and replica differ")
	})
	c.expectOutput("It uses checkpoints now", "First difference: port 6379")

	if err := stage.SetMode(ctx, raftstate.AlwaysLockstep); err != nil {
		t.Fatal(err)
	}
	c.agrees()
	c.expectOutput("It is in lockstep now", "Its replica uses")
	if err := stage.Switchover(ctx); err != nil {
		t.Fatal(err)
	}
	c.agrees()

	// A fork and a suspension take the image from under a run.
	for _, operation := range [][]string{
		append([]string{"drill", demo.GuestName, "--probe", "tcp:6379"}, drillOptions...),
		{"suspend", demo.GuestName},
		{"resume", demo.GuestName},
	} {
		if out, err := stage.Node("w").Command(ctx, "", append([]string{"guest"}, operation...)...); err != nil {
			t.Fatalf("%v: %v\n%s", operation, err, out)
		}
	}
	c.agrees()

	// The last answer before the power goes is in no epoch, but by chance.
	g, err := stage.AwaitProtected(ctx)
	if err != nil {
		t.Fatal(err)
	}
	stage.Ignore(g.Primary, true)
	c.counts()
	if err := stage.Node(g.Primary).PowerOff(); err != nil {
		t.Fatal(err)
	}
	c.until("the guest runs alone", false, func(p *ipc.Status) bool { return strings.Contains(p.Lockstep.Why, "no replica") })
}

// A guest switches itself off, and is reset, while its replica runs too. It keeps its count, and comes back to lockstep.
func TestAGuestEndsInLockstep(t *testing.T) {
	if !session(t) {
		return
	}
	ctx := t.Context()
	stage := newStageWith(t, demo.Options{Mode: raftstate.AlwaysLockstep, Silence: 2 * time.Second})
	c := &counter{Stage: stage, t: t, conn: connect(t, stage)}
	operation := func(verb string, more ...string) {
		t.Helper()
		if out, err := stage.Node("w").Command(ctx, "", append([]string{"guest", verb, demo.GuestName}, more...)...); err != nil {
			t.Fatalf("%s: %v\n%s", verb, err, out)
		}
	}
	c.agrees()
	if _, err := c.conn.Do("LEDGER.POWEROFF"); err != nil {
		t.Fatal(err)
	}
	off, err := stage.AwaitGuest(ctx, "the guest had ended on both hosts, with two current disks", func(g *console.Guest) bool {
		return g.Mode == raftstate.Stopped && len(g.Processes) == 0 && g.Assignment.Halted == raftstate.HaltPoweroff && g.Assignment.SecondDisk() != ""
	})
	if err != nil {
		t.Fatal(err)
	}
	maintenance := func(state string) {
		t.Helper()
		if out, err := stage.Node("w").Command(ctx, "", "host", "maintenance", state, off.CurrentDisk); err != nil {
			t.Fatalf("maintenance %s: %v\n%s", state, err, out)
		}
	}

	maintenance("on")
	operation("start")
	if _, err := stage.AwaitGuest(ctx, "the guest ran from the replica's disk", func(g *console.Guest) bool { return g.Primary == off.Assignment.SecondDisk() }); err != nil {
		t.Fatal(err)
	}
	maintenance("off")
	c.conn = connect(t, stage)
	c.agrees()
	before, err := stage.AwaitProtected(ctx)
	if err != nil {
		t.Fatal(err)
	}
	operation("reset", "--yes")
	for _, err := c.conn.Do("PING"); err == nil; { // until the guest has forgotten this connection
		_, err = c.conn.Do("PING")
	}
	c.conn = connect(t, stage)
	c.agrees()
	if after, err := stage.AwaitProtected(ctx); err != nil || after.Term != before.Term {
		t.Errorf("it has lost its protection on the way: %+v, %v", after, err)
	}
}
