package pair

import (
	"flag"
	"testing"
)

var places = flag.Int("pair.places", 5, "schedules in which the guest gets other hosts")

// A guest gets other hosts in the midst of everything else that happens to it.
func TestAGuestGetsOtherHosts(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	left := 0
	for seed := uint64(1); seed <= uint64(*places); seed++ {
		all := plan(seed)
		for i := range all {
			if i%3 == 0 {
				all[i].kind = "places"
			}
		}
		w := s.run(t, seed, all, false)
		if w.failed != nil {
			t.Fatalf("schedule %d: %s: %s\n%s", seed, w.failed.rule, w.failed.what, w.traceTail(200))
		}
		left += w.counts["guests leave a host"]
	}
	if left == 0 {
		t.Error("no guest has left a host")
	}
	t.Log(left, "times")
}
