package api

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/host/support"
)

// An operation's sentence must introduce a note in a way that support bundles recognize.
func TestBundlesWithholdTheNoteOfEveryOperation(t *testing.T) {
	quoted := 0
	for _, e := range declared {
		for _, what := range append(slices.Collect(maps.Keys(e.operation.Aliases)), e.operation.Name) {
			text := eventtext.Operation(audit.Event{Kind: audit.Operator, Detail: map[string]any{"what": what, "note": "a SECRET"}})
			quoted += strings.Count(text, "SECRET")
			if got := support.Scrub(text); strings.Contains(got, "SECRET") {
				t.Errorf(`%s: write "with the note {note}" in %q`, what, got)
			}
		}
	}
	if quoted == 0 {
		t.Error("no sentence has a note")
	}
}
