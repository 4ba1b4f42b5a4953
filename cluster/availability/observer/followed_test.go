package observer

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// What a member saw last of a guest that has left it does not hold on, nor does the guest count as stopped.
func TestAGuestIsNotFollowedAnyMore(t *testing.T) {
	s := newSite(t, "a", "b")
	s.becomes(health.Unprotected)
	s.pass(2)
	s.members["b"].c.Followed = func() iter.Seq[*raftstate.Assignment] { return slices.Values([]*raftstate.Assignment{}) }
	s.becomes(health.Protected)
	s.pass(3)
	h, err := s.members["a"].c.History(t.Context(), start, s.now, "ehr")
	if err != nil {
		t.Fatal(err)
	}
	if c, _ := h.In("ehr", "", start, s.now, availability.Objective{}); c.UnprotectedSeconds != 120 || c.ProtectedSeconds != 180 || c.DisputedSeconds != 0 {
		t.Errorf("%+v", c)
	}
}

// Who does not oversee has an overseer's comparison with the objectives, and asks again until that is one with the present ones.
func TestAnOverseerCompares(t *testing.T) {
	s := newSite(t, "a", "b")
	s.pass(2)
	a, b, wanted := s.members["a"].c, s.members["b"].c, map[string]availability.Objective{"ehr": {UnprotectedMaxSeconds: 60}}
	b.Others = func() []string { t.Error("b asks all members"); return nil }
	b.AskOverseer = func(ctx context.Context, _ string, _, out any) bool {
		answer, _ := a.AnswerCompared(ctx, pki.Peer{}, nil)
		body, _ := json.Marshal(answer)
		return json.Unmarshal(body, out) == nil
	}
	if b.compare(t.Context(), wanted) {
		t.Error("b is done before a has polled")
	}
	if !a.compare(t.Context(), wanted) || !b.compare(t.Context(), wanted) || len(b.Compared()) != 1 || b.Compared()[0].MaxSeconds != 60 {
		t.Errorf("%+v", b.Compared())
	}
}
