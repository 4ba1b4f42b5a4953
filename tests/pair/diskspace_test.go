package pair

import "testing"

// A guest does not wait for its peer's disk: if only the replica's host is full, it continues alone. Once there is
// space again, it is protected.
func TestReplicaRunsOutOfSpace(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	lives(t, "replica runs out of space")
}

// A replica whose disk is slow holds the guest up. It does not take the guest for that.
func TestReplicasDiskStandsStill(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	lives(t, "replica's disk stands still")
}

func lives(t *testing.T, through string) {
	t.Helper()
	if w := newStage(t).run(t, 1, []incident{{kind: through}}, false); w.failed != nil {
		t.Errorf("%s: %s\n%s", w.failed.rule, w.failed.what, w.traceTail(60))
	}
}
