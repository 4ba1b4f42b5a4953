package member

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// fails has a host lose its power: nothing that ran there lives.
func (m *machine) fails() {
	m.t.Helper()
	m.stop()
	killAll(m)
}

// One loss of power is one fault, however many guests ran on the host: they are protected again as soon as it is back.
func TestAHostOfManyGuestsFailsOnce(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	var guests []string
	for i := range config.DefaultFlappingFaults + 1 {
		guests = append(guests, fmt.Sprint("g", i))
		w.make(guests[i], spec(), protectedBy("a", "b"))
	}
	a.fails()
	for _, g := range guests {
		w.finds(g, "goes on on b", runsOn("b"))
	}
	a.start()
	for _, g := range guests {
		w.finds(g, "is protected again", protectedBy("b", "a"))
	}
	if f, err := w.client.Fencing(t.Context()); err != nil || len(f.KeptOut) > 0 {
		t.Errorf("kept out: %+v, %v", f, err)
	}
}

// A guest with three hosts has its replica on the one that can have it now.
func TestTheThirdHostStepsIn(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	c := joinAs(t, a, "c", "host", func(m *machine) { m.cfg.Timeouts.Standby = config.Duration(1e9) }) // how long it waits for b
	for _, m := range []*machine{a, b, c, w} {
		m.counts(4)
	}
	// b answers, and has no place for the guest.
	dir := b.cfg.GuestDir("g")
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	three := spec()
	three.Hosts = []string{"a", "b", "c"}
	w.make("g", three, protectedBy("a", "c"))

	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	c.fails()
	w.sees("b can have it now", protectedBy("a", "b"))
	c.start()
	c.catchesUp()
	// b's last report is that it has a process for the guest.
	b.fails()
	w.sees("c has it", func(g *console.Guest) bool {
		return g.Mode == raftstate.Protected && g.Primary == "a" && g.Replica == "c"
	})
}
