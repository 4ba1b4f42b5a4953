package alertpolicy

import "testing"

// A member's delivery has failed, and it could not share that yet. Meanwhile the receiver has been shown to be
// reachable.
func TestAFailureBeforeItWasRepaired(t *testing.T) {
	base := Record{}.Failed("a", 100, "no route to host")
	shared, mine := base.Recovered(210), base.Failed("a", 200, "no route to host")
	if m := Merge(shared, base, mine); len(m.Failures) != 0 {
		t.Errorf("it stands behind the others: %+v", m.Failures)
	}
	if m := Merge(shared, base, mine.Failed("a", 220, "no route to host")); m.Failures["a"].At != 220 {
		t.Errorf("it has failed since: %+v", m.Failures)
	}
}
