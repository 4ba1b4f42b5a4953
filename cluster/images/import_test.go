package images

import "testing"

func TestNewSince(t *testing.T) {
	reviewed := &ImportPlan{Changes: []string{"screen"}}
	converted := &ImportPlan{Verdict: "It may not boot.", Actions: []string{"BitLocker"}, Changes: []string{"screen", "loader"}}
	if got := converted.NewSince(reviewed); got != "Import: It may not boot. BitLocker. loader." || reviewed.NewSince(reviewed) != "" {
		t.Errorf("%q", got)
	}
}
