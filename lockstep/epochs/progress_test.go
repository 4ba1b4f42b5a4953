package epochs

import (
	"math/rand/v2"
	"testing"
)

// A pause that captures nothing must not cause the next one: the guest would spend all its time in pauses.
func TestPausesMakeProgress(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	flip := func() bool { return r.IntN(2) == 0 }
	for range 50_000 {
		before := Policy{
			Limits: limits, order: Order(r.IntN(int(HandOver) + 1)), strain: strain(r.IntN(int(breathes) + 1)), extra: r.IntN(2),
			standing: flip(), wanted: flip(), unreadable: flip(), outruns: flip(), urgent: flip(), gathers: flip(), late: flip(),
			approach: approach{waits: flip()},
		}
		f := Facts{
			Replica: Replica(r.IntN(int(Follows) + 1)), InFlight: r.IntN(limits.InFlight + 2), Written: r.IntN(6) * limits.WriteBytes,
			Over: flip(), Gated: flip(), Held: flip(), Compared: flip(), DisksOnly: flip(), Copied: flip(),
		}
		p := before
		if !p.NeedsPause(f) || p.Paused(f) {
			continue
		}
		if p.Resumes(f); p.NeedsPause(f) {
			t.Fatalf("another pause follows one without a capture:\n%+v\n%+v", before, f)
		}
	}
}
