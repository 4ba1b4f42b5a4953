package consensus

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// The session list keeps space for new sessions, however long the earlier ones were granted for. Active sessions stay
// listed, and recently ended ones stay ended.
func TestTheListOfSessionsHasSpace(t *testing.T) {
	now := time.Unix(1e9, 0)
	list := func(n int, ended bool, since, left time.Duration) (all []docstore.Document) {
		body, err := json.Marshal(sessionRecord{Grant: sessions.Grant{Ends: now.Add(left).Unix()}, Ended: ended})
		if err != nil {
			t.Fatal(err)
		}
		for i := range n {
			at := now.Add(-since).Unix() - int64(i)
			all = append(all, docstore.Document{Kind: sessionKind, Name: fmt.Sprint(at), Body: body, AtUnix: at})
		}
		return all
	}
	for name, tc := range map[string]struct {
		all  []docstore.Document
		over int
	}{
		"over by themselves":                  {list(3, false, time.Hour, -time.Minute), 3},
		"many that are over":                  {list(100, true, time.Hour, -time.Minute), maxRemovalsPerLogin},
		"ended, and there is space":           {list(tombstoneThreshold, true, time.Hour, sessions.MaxKioskLifetime), 0},
		"ended, and there is space but for 2": {list(tombstoneThreshold+2, true, time.Hour, sessions.MaxKioskLifetime), 2},
		"ended, and there is no space":        {list(4096, true, time.Hour, sessions.MaxKioskLifetime), maxRemovalsPerLogin},
		"ended just now":                      {list(4096, true, -2*time.Hour, sessions.MaxLifetime), 0},
		"going on":                            {list(4096, false, 6*time.Hour, 6*time.Hour), 0},
	} {
		over := removableSessions(tc.all, now)
		if len(over) != tc.over {
			t.Errorf("%s: %d are forgotten, not %d", name, len(over), tc.over)
		}
		if oldest := tc.all[len(tc.all)-1]; len(tc.all) > tombstoneThreshold && len(over) > 0 && over[0].Name != oldest.Name {
			t.Errorf("%s: the first to go is %s, and not the oldest, %s", name, over[0].Name, oldest.Name)
		}
	}
}
