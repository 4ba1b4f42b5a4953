package member

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
)

// witnessHasSeenAll checks the witness's record of the guest of TestALifeOfAGuest: each term once, from its creation to its end.
func witnessHasSeenAll(t *testing.T, w *machine) {
	t.Helper()
	var changes, sentences []string
	var terms []uint64
	w.eventually("the witness has recorded the guest's end", func() bool {
		changes, sentences, terms = nil, nil, nil
		events, _ := w.client.Events(t.Context(), 1000, "g")
		for _, e := range events {
			if change, _ := e.Detail["change"].(string); e.Kind == string(audit.Assignment) {
				changes, sentences, terms = append(changes, change), append(sentences, e.Sentence()), append(terms, uint64(e.Term))
			}
		}
		return slices.Contains(changes, "delete")
	})
	all := strings.Join(sentences, "\n")
	for i, term := range terms[:len(terms)-1] {
		if term != uint64(i) {
			t.Fatalf("record %d is of term %d:\n%s", i, term, all)
		}
	}
	if changes[0] != "create" || !slices.Contains(changes, "switchover") || !strings.Contains(all, "the cluster approved the failover of g from a to b") {
		t.Errorf("the witness's record:\n%s", all)
	}
}
