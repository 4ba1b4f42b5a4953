package hostrules

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// answer is what a check must report: "warning kernel.version", and a part of its text.
type answer struct{ what, wantText string }

// expect holds checks to the answers. Every check that does not pass must be among them, so that nothing cries wolf.
func expect(t *testing.T, name string, checks []qualify.Check, want ...answer) {
	t.Helper()
	got := map[string]qualify.Check{}
	for _, c := range checks {
		result := string(c.Result)
		if c.Open {
			result = "open"
		}
		got[result+" "+c.ID] = c
		if c.Area == "" || c.Title == "" || c.Seen == "" || c.Advice == "" && (c.Open || c.Result == qualify.Failed || c.Result == qualify.Warning) {
			t.Errorf("%s: %s is not answered in full: %+v", name, c.ID, c)
		}
	}
	for _, w := range want {
		c, ok := got[w.what]
		delete(got, w.what)
		if text := c.Seen + " / " + c.Advice; !ok || !strings.Contains(text, w.wantText) {
			t.Errorf("%s: want %s that contains %q; got %q", name, w.what, w.wantText, text)
		}
	}
	for what, c := range got {
		if c.Result != qualify.Passed {
			t.Errorf("%s: %s (%s) was not expected", name, what, c.Seen)
		}
	}
}
