package health

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestStatusBeforeARestart(t *testing.T) {
	mirrored := assigned(func(a *raftstate.Assignment) { a.Mirrored = true })
	h := Evaluate(facts(mirrored, silence("a"), hostReports("b", knowing(onB, Deciding, ipc.Fact{Kind: ipc.FactSuspects, Text: "silence"}))))
	if h.State != Deciding || !strings.Contains(h.Detail, "b restarts it unless a responds within 10s: silence") {
		t.Errorf("silent primary: %s: %s", h.State, h.Detail)
	}
	h = Evaluate(facts(mirrored, silence("b"), hostReports("a"), gone(onA)))
	if h.State != Down || !strings.Contains(h.Sentence(), "a starts it without its mirror after 10s") {
		t.Errorf("blackout: %s: %s", h.State, h.Sentence())
	}
}
