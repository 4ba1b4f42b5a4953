package web

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestEveryPageHasOneSection(t *testing.T) {
	for _, p := range pages() {
		sections, _ := navigation(strings.TrimSuffix(p.path, "{$}"), caller{Role: "administrator"})
		if current := slices.DeleteFunc(sections, func(l tabLink) bool { return !l.Current }); len(current) != 1 && p.name != "search" {
			t.Errorf("%s is in the sections %v", p.path, current)
		}
	}
}

func TestInventoryPages(t *testing.T) {
	for path, inOrder := range map[string][]string{
		"/guests?sort=-disk":          {`aria-sort="descending"><a href="/guests?sort=disk"`, `"guest-ris"`, "1.9 TiB", `"guest-ehr-db"`, `"guest-phone"`},
		"/guests?sort=-name&name=ehr": {`/guests?name=ehr&amp;sort=-memory`, `"guest-ehr-web"`, `"guest-ehr-db"`},
		"/guests?sort=nonsense":       {"12 guests"},
		"/hosts":                      {"3 members are online", "/storage?host=a"},
		"/storage":                    {"Storage is unavailable: bulk on b", "Thin disks", ">ris<", "1 smaller guest", "disk1.5f0c9a1e77b2d403.raw", "no file system is mounted"},
		"/storage?host=a":             {"default on a, at 75 %", ">ris<", ">phone<"},
		"/networks":                   {"1 network is failing", "untagged", "VLAN 20", "b lacks the network", ">pacs<"},
		"/backups":                    {"have no backup", `"backups-triage"`, `"backups-ehr-db"`, "daily 02:00"},
		"/guests/ehr-web/backups":     {"disabled>Revert", "Requires a stopped guest with a snapshot."},
		"/guests/reports":             {"disabled>Reboot", "Requires a running guest."},
	} {
		synctest.Test(t, func(t *testing.T) { // so that no response is late
			_, rest := get(t, New(invented.Night().WithPast(time.Now()).WithInventory(), nil), path)
			for _, want := range inOrder {
				var found bool
				if _, rest, found = strings.Cut(rest, want); !found {
					t.Fatalf("%s lacks %q in its place", path, want)
				}
			}
		})
	}
}
