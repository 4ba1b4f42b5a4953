package governor

import (
	"testing"
	"time"
)

func TestShortDisturbancesDoNotEndLockstep(t *testing.T) {
	for name, disturb := range map[string]func(*guest){
		"a hundred clients wait 10 ms":     func(g *guest) { g.Released(100, time.Second, g.now) },
		"a second has only TLS handshakes": func(g *guest) { g.second(2*minAnswers, 0, 1) },
	} {
		var g guest
		g.reach(t)
		for g.now < 10*time.Minute {
			for range 20 {
				g.second(2000, checkpoint/5, 0)
			}
			if disturb(&g); g.State() != Lockstep {
				t.Fatalf("%s, after %v: %+v", name, g.now, g.Stats())
			}
		}
		began := g.now
		for g.second(2000, 2*checkpoint, 0) == Lockstep {
		}
		if took := g.now - began; took > (creditUnits+1)*Interval {
			t.Errorf("lockstep that doubles the wait lasts %v", took)
		}
	}
}

// untilLockstep returns how long a load whose answers agree takes to get it.
func (g *guest) untilLockstep(answers int) time.Duration {
	began := g.now
	for g.second(answers, checkpoint/5, 0) != Lockstep {
	}
	return g.now - began
}

func TestALongRestIsShortened(t *testing.T) {
	var g guest
	for g.backoff < maxBackoff {
		g.second(20, 0, 1)
	}
	if took := g.untilLockstep(200); took > maxBackoff/backoffCut+trialTime {
		t.Errorf("ten times the load gets lockstep after %v", took)
	}
	for range steady / Interval {
		g.second(200, checkpoint/5, 0)
	}
	for g.second(0, 0, 0) == Lockstep {
	}
	g.second(200, 0, 1)
	g.second(200, 0, 1)
	if took := g.untilLockstep(200); took > minBackoff+trialTime {
		t.Errorf("one failed trial after a good minute costs %v", took)
	}
}

// More clients wait longer in either mode. Lockstep must not be compared with checkpoints that were measured with fewer
// clients.
func TestLockstepReturnsIfCheckpointsAreSlowerStill(t *testing.T) {
	for wait, want := range map[time.Duration]State{8 * checkpoint: Trial, 3 * checkpoint: Checkpoints} {
		var g guest
		g.reach(t)
		g.Released(1000, 1000*4*checkpoint, g.now)
		g.Released(1000, 1000*wait, g.now)
		if got := g.second(0, 0, 0); got != want {
			t.Errorf("checkpoints take %v: %s, want %s", wait, got, want)
		}
	}
}
