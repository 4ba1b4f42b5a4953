package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A query for the events of something that does not exist returns an error. A deleted guest counts as having existed.
func TestEventsOfWhatDoesNotExist(t *testing.T) {
	t.Parallel()
	a := founder(t)
	s := spec()
	s.Hosts = []string{"a"}
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: s}); err != nil {
		t.Fatal(err)
	}
	a.deletes()
	ask := func(q console.EventQuery) (events uint64, warnings string, err error) {
		end, err := a.client.EventLog(t.Context(), q, func([]byte) error { return nil }, func(string) {})
		if err != nil {
			return 0, "", err
		}
		return end.Events, strings.Join(end.Warnings, "\n"), nil
	}
	if n, warnings, err := ask(console.EventQuery{Guest: "g"}); err != nil || n == 0 || warnings != "" {
		t.Errorf("a deleted guest: %d events, %q, %v", n, warnings, err)
	}
	if n, warnings, err := ask(console.EventQuery{Guest: "nobody"}); err != nil || n != 0 || !strings.Contains(warnings, `there is no guest "nobody"`) {
		t.Errorf("no guest: %d events, %q, %v", n, warnings, err)
	}
	if _, _, err := ask(console.EventQuery{Kinds: []string{"takover"}}); !isCode(err, console.CodeInvalid) || !strings.Contains(err.Error(), "takeover") {
		t.Errorf("no kind: %v", err)
	}
	if all, err := a.client.Events(t.Context(), 10, "nobody"); err != nil || len(all) != 0 {
		t.Errorf("the list of the version before: %v %v", all, err)
	}
}
