package member

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A guest whose disk can't grow moves to where it can. If both hosts are full it stays, and all members report that.
func TestAGuestLeavesAFullHost(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	b.sees("protected", protectedBy("a", "b"))
	full := func(m *machine) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(m.cfg.GuestDir("g"), "disk0.raw"+diskIsFull), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	full(a)
	b.sees("the roles are exchanged", func(g *console.Guest) bool { return g.Primary == "b" && g.Replica == "a" })
	if why := a.why("b"); !strings.Contains(why, "disk 0 waits for room; the other host has free space") {
		t.Errorf("the event log has %q", why)
	}
	full(b)
	for _, m := range []*machine{a, b, w} {
		m.eventually("it is an alarm", func() bool {
			s := m.alarms()
			return strings.Contains(s, "a: guest g: disk 0 waits for room") && strings.Contains(s, "b: guest g: disk 0 waits for room")
		})
	}
	// b has seen by now that its own disk is full.
	if why := b.why("a"); why != "" {
		t.Errorf("it is to go back to a: %s", why)
	}
}
