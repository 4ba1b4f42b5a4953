package sitesync

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/site"
)

// Only arrival counts, whatever times and order the sender claims.
func TestCalendarRetentionOfSiteCopies(t *testing.T) {
	arrived := func(folder string, number, year int, month time.Month) site.Arrival {
		return site.Arrival{Folder: folder, Number: number, At: time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)}
	}
	copies := []site.Arrival{
		{Folder: "locked", Number: 1, Damage: "no key", Locked: true},
		arrived("backdated", 1, 2020, 5), arrived("old", 1, 2018, 1), arrived("kept", 1, 2019, 1),
		arrived("cut", 1, 2019, 12), arrived("cut", 2, 2020, 1), arrived("cut", 3, 2020, 2), arrived("new", 1, 2020, 6),
	}
	from := &site.From{KeepSeconds: 1, Calendar: backupplan.Calendar{KeepYearly: 2}}
	got := expired(&site.Site{Settings: site.Settings{From: from}}, copies, from.Pinned(copies), time.Now())
	if pinned := from.Pinned(copies); !slices.Equal(got, []string{"backdated", "cut", "old"}) || !maps.Equal(pinned, map[string]int{"kept": 1, "cut": 2}) {
		t.Errorf("expired %v, pinned %v", got, pinned)
	}
}
