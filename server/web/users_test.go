package web

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestWhoHasNoTokenHasNoneThatEnds(t *testing.T) {
	site := invented.New().Set("/users", []invented.M{
		{"name": "ben", "role": "operator", "logins": []string{"password", "one-time code"}}, {"name": "grafana", "role": "viewer", "logins": []string{"token"}},
	}).Set("/status", invented.M{}).Set("/sessions", []invented.M{}).Set("/login-policy", invented.M{})
	_, page := get(t, New(site, nil), "/users")
	for _, row := range []string{">operator</td>\n<td data-label=\"Token expires\">–</td>", ">viewer</td>\n<td data-label=\"Token expires\">never</td>"} {
		if !strings.Contains(page, row) {
			t.Errorf("no %q in\n%s", row, page)
		}
	}
}
