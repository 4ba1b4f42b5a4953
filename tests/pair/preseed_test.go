package pair

import "testing"

// The guest's output waits for the first call of a switchover's new primary. The old one has made the connection for it, and answers there.
func TestSwitchoversConnectInAdvance(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	some := make([]incident, 4) // now and then a machine takes too long to load, and its peer takes the guest back
	for i := range some {
		some[i].kind = "hand over"
	}
	w := newStage(t).run(t, 1, some, false)
	if w.failed != nil || w.counts["switchovers over one connection"] == 0 {
		t.Errorf("%+v, %v\n%s", w.failed, w.counts, w.traceTail(60))
	}
}
