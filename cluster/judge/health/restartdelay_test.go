package health

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestStatusBeforeARestart(t *testing.T) {
	mirrored := assigned(func(a *pact.Assignment) { a.Mirrored = true })
	h := Judge(facts(mirrored, silence("a"), says("b", knowing(onB, Deciding, link.Fact{Kind: link.FactSuspects, Text: "silence"}))))
	if h.State != Deciding || !strings.Contains(h.Detail, "b restarts it unless a responds within 10s: silence") {
		t.Errorf("silent primary: %s: %s", h.State, h.Detail)
	}
	h = Judge(facts(mirrored, silence("b"), says("a"), gone(onA)))
	if h.State != Down || !strings.Contains(h.Sentence(), "a starts it without its mirror after 10s") {
		t.Errorf("blackout: %s: %s", h.State, h.Sentence())
	}
}
