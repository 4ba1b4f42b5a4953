package web

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

var otherTab = regexp.MustCompile(`<a href="([^"]+)">(?:Hardware|Backups|History)</a>`)

// withTabs returns a page, followed by the tabs with actions that it links to.
func withTabs(t *testing.T, w *Web, path string) string {
	t.Helper()
	_, all := get(t, w, path)
	for _, m := range otherTab.FindAllStringSubmatch(all, -1) {
		_, page := get(t, w, m[1])
		all += page
	}
	return all
}

func TestEveryRoleSeesEveryTab(t *testing.T) {
	for _, role := range auth.Roles {
		w := New(invented.Night().WithPast(time.Now()).Set("/session", invented.M{"name": "x", "role": role}), nil)
		for _, tab := range summaryTab.links("ehr-web") {
			status, page := get(t, w, tab.Path)
			_, page, _ = strings.Cut(page, "<main")
			if status != http.StatusOK || !strings.Contains(page, `aria-current="page">`+tab.Title+"<") || strings.Count(page, `aria-current="page"`) != 1 {
				t.Errorf("%s, %s: %d\n%s", role, tab.Title, status, page)
			}
			if role == auth.Viewer && regexp.MustCompile(`/do/|/events|/evidence`).MatchString(page) {
				t.Errorf("%s links to a page that a viewer cannot open:\n%s", tab.Title, page)
			}
		}
		for _, tab := range summaryTab.links("nobody") {
			if status, _ := get(t, w, tab.Path); status != http.StatusNotFound {
				t.Errorf("%s: %d", tab.Path, status)
			}
		}
	}
}

func TestFormsReturnToTheirTab(t *testing.T) {
	w := New(invented.Night().WithPast(time.Now()), nil)
	for action, tab := range map[string]string{"switchover": "", "take-back": "/hardware", "backup-run": "/backups", "backup-stop": "/backups", "stop-drill": "/history"} {
		form, want := "/guests/ehr-web/do/"+action, "/guests/ehr-web"+tab
		if got := post(w, form, url.Values{}).Header().Get("Location"); got != want {
			t.Errorf("%s returns to %q, want %q", action, got, want)
		}
		if _, page := get(t, w, form); !strings.Contains(page, `href="`+want+`">Cancel<`) {
			t.Errorf("cancelling %s does not return to %s", action, want)
		}
	}
}

func TestBackupsTabListsRestorePoints(t *testing.T) {
	for want, points := range map[string]any{
		"</a> (3 more)": invented.M{"points": slices.Repeat([]invented.M{{"status": "good"}}, pointsShown+3)},
		"No quorum.":    console.Errorf(console.CodeNoQuorum, "no quorum"),
	} {
		site := invented.Night().WithBusyTabs(time.Now()).Set("/guests/archive/restore-points", points)
		if _, page := get(t, New(site, nil), "/guests/archive/backups"); !strings.Contains(page, want) || !strings.Contains(page, "before-update") {
			t.Errorf("%q or the snapshots are missing in\n%s", want, page)
		}
	}
}
