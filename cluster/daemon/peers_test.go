package daemon

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Exactly one of a guest's hosts wants its replica, as long as all have the same view. A replica that is syncing stays,
// though.
func TestWhereAReplicaIsWanted(t *testing.T) {
	g := raftstate.Assignment{Guest: "g", Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}, Spec: raftstate.Spec{Hosts: []string{"a", "b", "c", "d"}}}
	for name, c := range map[string]struct {
		ineligible, away string // hosts
		syncing          string
		want             string
	}{
		"all are well":                           {"", "", "", "b"},
		"the first is away, or can't hold it":    {"", "b", "", "bc"}, // it goes on trying
		"the first is kept out":                  {"b", "", "", "c"},
		"the last is left":                       {"b", "c", "", "cd"},
		"the first is back while another synced": {"", "", "c", "bc"},
		"that one is kept out now":               {"c", "", "c", "b"},
		"none is eligible":                       {"bcd", "", "", ""},
	} {
		got := ""
		for _, self := range g.Spec.Hosts {
			if chosen(g, self, self == c.syncing, func(h string) bool { return strings.Contains(c.ineligible, h) }, func(h string) bool { return !strings.Contains(c.away, h) }) {
				got += self
			}
		}
		if got != c.want {
			t.Errorf("%s: wanted on %q, expected %q", name, got, c.want)
		}
	}
}
