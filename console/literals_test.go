package console_test

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"reflect"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/console"
)

// throughClient serves a status as a program's fake of the API would, and fetches it.
func throughClient(t *testing.T, s *link.Status) *link.Status {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := console.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer console.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(console.Guest{Processes: []console.Process{{Status: s}}}); err != nil {
			t.Error(err)
		}
	}), zap.NewNop()).Close()
	g, err := console.NewClient(socket).Guest(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	return g.Processes[0].Status
}

//nolint:staticcheck // the deprecated groups are under test
func TestStatusLiterals(t *testing.T) {
	dump := &link.Dump{Path: "/dump"}
	flat := &link.Status{Guest: "g", Epochs: 7, DirtyPages: 100, Heals: 1, NoRoom: "disk", Traffic: &link.Traffic{NetSent: 2}, Dump: dump}
	grouped := &link.Status{
		Guest: "g", Replication: link.Replication{Epochs: 7, DirtyPages: 100}, Integrity: link.Integrity{Heals: 1},
		Environment: link.Environment{NoRoom: "disk"}, Devices: link.Devices{Traffic: flat.Traffic}, Operations: link.Operations{Dump: dump},
	}
	direct := func(s *link.Status) []any {
		return []any{s.Guest, s.Epochs, s.DirtyPages, s.Heals, s.NoRoom, s.Traffic, s.Dump}
	}
	groups := func(s *link.Status) []any {
		return []any{s.Replication, s.Integrity, s.Environment, s.Devices, s.Operations}
	}
	for release, literal := range map[string]*link.Status{"0.3.0": flat, "0.4.0": grouped} {
		s := throughClient(t, literal)
		if !reflect.DeepEqual(direct(s), direct(flat)) || !reflect.DeepEqual(groups(s), groups(grouped)) {
			t.Errorf("%s: got %+v", release, s)
		}
		// A proxy edits what it has received, in either form.
		s.Epochs, s.Heals, s.Replication.DirtyPages, s.Operations = 0, 5, 9, link.Operations{}
		if s = throughClient(t, s); s.Epochs != 0 || s.Heals != 5 || s.DirtyPages != 9 || s.Dump != nil || s.NoRoom != "disk" {
			t.Errorf("%s, edited: got %+v", release, s)
		}
	}
}
