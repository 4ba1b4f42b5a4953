package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// finds is what stands below the top of the page.
func finds(t *testing.T, site *invented.Site, searchText string) string {
	t.Helper()
	status, page := get(t, New(site, nil), "/search?q="+url.QueryEscape(searchText))
	if status != http.StatusOK {
		t.Fatalf("%s: %d\n%s", searchText, status, page)
	}
	_, page, _ = strings.Cut(page, "<main")
	return page
}

func TestSearch(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).Set("/guests", []invented.M{
		{"name": "old-pacs", "state": "stopped", "tags": []string{"legacy", "tier-2"}, "note": "Ask Dr. Müller first.\nIt was 10.20.0.9."},
		{"name": "pacs", "state": "protected", "primary": "a", "replica": "b", "spec": invented.M{"nets": []invented.M{{"mac": "02:00:00:00:00:01"}, {"mac": "02:6e:1f:40:7a:03", "bridge": "imaging"}}},
			"drill": invented.M{"plan": invented.M{"request": invented.M{"address": "10.0.0.5/24"}}}},
	})
	const pacs, old = `href="/guests/pacs"`, `href="/guests/old-pacs"`
	for searchText, c := range map[string]struct{ first, not string }{
		"pacs": {pacs, ""}, " “PACS”\u00a0": {pacs, ""}, "pacs stopped": {old, pacs}, "imaging": {pacs, old}, "10.0.0.5": {pacs, old},
		"02:6e:1f:40:7a:03": {pacs, old}, "02-6E-1F-40-7A-03": {pacs, old}, "026e.1f40.7a03": {pacs, old}, "7a03": {pacs, old},
		"tier-2": {old, pacs}, "MÜLLER": {old, pacs}, "10.20.0.9 legacy": {old, pacs},
		"10.77.1.2": {`href="/hosts/b"`, "/hosts/a"}, "w": {`href="/hosts/w"`, "/hosts/a"},
		"eno2 cable":   {`href="/alarms#alarm-card-a1"`, ""},
		"move pacs":    {`href="/guests/pacs/do/switchover"`, "old-pacs/do/switchover"},
		"old delete":   {`href="/guests/old-pacs/do/delete"`, "/guests/pacs/do"},
		"grafana":      {`href="/users"`, ""},
		"api_name":     {`href="/manual/configuration#addresses">api_name<`, ""},
		"5f1c2a9be0d4": {`href="/events?before=b%3A4109&amp;member=b"`, ""},
	} {
		page := finds(t, site, searchText)
		if _, first, _ := strings.Cut(page, "<a "); !strings.HasPrefix(first, c.first) || c.not != "" && strings.Contains(page, c.not) {
			t.Errorf("%q: wanted %s first, and no %q in\n%s", searchText, c.first, c.not, page)
		}
	}
	for searchText, want := range map[string]string{"": "Search the cluster and the manual", `"" ,`: "Search the cluster and the manual", "xyzzy": "No results", "\xff(": "No results", "live updates": `href="/manual/console#live-updates"`} {
		if page := finds(t, site, searchText); !strings.Contains(page, want) {
			t.Errorf("%q: no %s in\n%s", searchText, want, page)
		}
	}
	if status, page := get(t, New(site, nil), "/search?q="+strings.Repeat("ä", maxQuery+1)); status != http.StatusBadRequest || !strings.Contains(page, "is limited to 200 characters") {
		t.Error(status, page)
	}
}

// What a role is refused is not found, and not spoken of. What could not be searched is.
func TestSearchLeavesOut(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	secrets := map[string]string{"grafana": `href="/users"`, "5f1c2a9be0d4": `href="/events`, "move pacs": "/do/switchover", "new guest": `href="/create"`}
	for searchText, link := range secrets {
		if page := finds(t, site, searchText); !strings.Contains(page, link) {
			t.Errorf("an administrator does not find %s:\n%s", searchText, page)
		}
	}
	refused := console.Errorf(console.CodeForbidden, "not for viewers")
	site.Set("/session", invented.M{"name": "x", "role": "viewer"}).Set("/users", refused).Set("/receivers", refused).Set("/history", refused)
	for searchText, link := range secrets {
		if page := finds(t, site, searchText); strings.Contains(page, link) || strings.Contains(page, "Not searched") {
			t.Errorf("a viewer finds %s:\n%s", searchText, page)
		}
	}
	for want, history := range map[string]any{
		"Not searched: The log is busy.":            console.Errorf(console.CodeFailed, "the log is busy"),
		"The events of a are missing":               invented.History(invented.M{"logs": []invented.M{{"name": "a", "missing": "it is not responding"}}}),
		"Only the latest 2000 events were searched": invented.History(invented.M{"older": true}),
	} {
		if page := finds(t, site.Set("/history", history), "pacs"); !strings.Contains(page, want) || !strings.Contains(page, `href="/guests/pacs"`) {
			t.Errorf("no %q in\n%s", want, page)
		}
	}
}

func TestSearchAmongMany(t *testing.T) {
	w := New(invented.Many(300).WithPast(time.Now()), nil)
	for path, want := range map[string]int{"/search?q=ward-0": hitsShown, "/search?q=ward-0&in=guests": hitsPerKindPage, "/search?q=ward-029&in=guests": 10} {
		if _, page := get(t, w, path); strings.Count(page, `href="/guests/ward-`) != want {
			t.Errorf("%s: not %d in\n%s", path, want, page)
		}
	}
}
