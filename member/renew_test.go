package member

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A guest's processes move to the binary that an upgrade has installed, one after the other, while the guest runs.
func TestRenewAGuest(t *testing.T) {
	t.Parallel()
	installed := filepath.Join(t.TempDir(), "pollux")
	install := func() {
		t.Helper()
		b, err := os.ReadFile(os.Args[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(installed+".new", b, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(installed+".new", installed); err != nil {
			t.Fatal(err)
		}
	}
	install()
	uses := func(m *machine) { m.cfg.Program = []string{installed} }
	a := newMachine(t, "a")
	uses(a)
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	joinAs(t, a, "b", "host", uses)
	joinAs(t, a, "w", "witness")
	a.eventually("three voters", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && s.Quorum.Healthy && s.Quorum.Voters == 3 && s.Quorum.Tolerates == 1
	})
	a.make("g", spec(), protectedBy("a", "b"))
	of := func(hosts ...string) func(*console.Guest) bool {
		return func(g *console.Guest) bool {
			var old []string
			for _, p := range g.Processes {
				if p.Outdated {
					old = append(old, p.Host)
				}
			}
			return g.State == "protected" && len(g.Processes) == 2 && slices.Equal(old, hosts)
		}
	}
	a.sees("the installed version", of())
	install()
	a.sees("the version before", of("a", "b"))
	for _, left := range [][]string{{"a"}, nil} {
		if _, err := a.client.RenewGuest(t.Context(), "g", console.RenewGuestRequest{Operator: "ada"}); err != nil {
			t.Fatal(err)
		}
		a.sees("a new replica", of(left...))
		if _, err := a.client.Switchover(t.Context(), "g", console.SwitchoverRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if g := a.sees("both are new", of()); g.Primary != "a" {
		t.Errorf("%+v", g)
	}
}
