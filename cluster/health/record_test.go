package health

import "testing"

// The event log has each lasting reason once, and its end; nothing of what comes and goes.
func TestRecord(t *testing.T) {
	slow := Health{State: Solo, Reasons: []Reason{{Code: NoStream, Host: "b", Text: "refused"}}}
	reworded := Health{State: Solo, Reasons: []Reason{{Code: NoStream, Host: "b", Text: "timed out"}}}
	other := Health{State: Solo, Reasons: []Reason{{Code: NoCopy, Host: "b"}}}
	ending := Health{State: Protected, Reasons: []Reason{{Code: HostShuttingDown, Host: "a"}}}
	syncing, well := Health{State: Syncing}, Health{State: Protected}
	var r Record
	for i, step := range []struct {
		at               int64
		health           Health
		failed, repaired bool
	}{
		{0, well, false, false},
		{1, slow, false, false},
		{5, well, false, false}, // it did not last
		{6, slow, false, false},
		{15, reworded, false, false},
		{16, reworded, true, false},
		{99, slow, false, false}, // once
		{100, other, false, false},
		{110, other, true, false},
		{111, syncing, false, false},
		{200, syncing, false, false}, // it is not protected yet
		{201, well, false, true},
		{202, slow, false, false},
		{203, ending, false, false},
		{250, ending, false, false},
	} {
		if failed, repaired := r.Update(step.health, step.at, 10); failed != step.failed || repaired != step.repaired {
			t.Errorf("step %d, after %d s: %v, %v", i, step.at, failed, repaired)
		}
	}
}
