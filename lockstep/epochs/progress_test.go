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
			Limits: limits, mode: VCPUMode(r.IntN(int(HandOver) + 1)), backpressure: backpressure(r.IntN(int(briefRun) + 1)), extra: r.IntN(2),
			paused: flip(), wanted: flip(), unreadable: flip(), oversized: flip(), urgent: flip(), gathers: flip(), late: flip(),
			convergence: convergence{awaitsBulk: flip()},
		}
		f := Facts{
			Replica: Replica(r.IntN(int(InSync) + 1)), InFlight: r.IntN(limits.InFlight + 2), Written: r.IntN(6) * limits.WriteBytes,
			Ended: flip(), Gated: flip(), Held: flip(), Compared: flip(), DisksOnly: flip(), Copied: flip(),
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
