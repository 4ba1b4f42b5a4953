package governor

import (
	"slices"
	"testing"
	"time"
)

const checkpoint = 500 * time.Microsecond

// guest gives answers to a Governor, second by second.
type guest struct {
	Governor
	now time.Duration
}

// second has it give so many answers. In lockstep each waits for agreed, and every differs-th one is different and waits for twice a checkpoint.
func (g *guest) second(answers int, agreed time.Duration, differs int) State {
	for i := 1; i <= answers; i++ {
		waited := checkpoint
		switch was := g.State(); {
		case was == Checkpoints:
		case differs > 0 && i%differs == 0:
			g.Differed("port 5432: the content of a response", g.now)
			waited *= 2
		default:
			if g.Agreed(g.now); was == Lockstep {
				waited = agreed
			}
		}
		g.Released(1, waited, g.now)
	}
	g.now += Interval
	g.Decide(g.now)
	return g.State()
}

func (g *guest) reach(t *testing.T) {
	t.Helper()
	if got := []State{g.second(100, 0, 0), g.second(100, checkpoint/5, 0)}; !slices.Equal(got, []State{Trial, Lockstep}) {
		t.Fatalf("a guest whose copies agree goes through %v", got)
	}
}

func TestLockstepStaysWhileItPays(t *testing.T) {
	var g guest
	g.reach(t)
	before := g.Stats().Saved
	for range 1000 {
		if g.second(100, checkpoint/5, 10) != Lockstep {
			t.Fatalf("after %v: %+v", g.now, g.Stats())
		}
	}
	f := g.Stats()
	if want := 1000 * (90*checkpoint*4/5 - 10*checkpoint); f.Saved-before != want || f.Checkpoint != checkpoint || f.Wait != 190*time.Microsecond || f.Differences != 10_000 {
		t.Errorf("%+v; want %v saved", f, want+before)
	}
	// All that it has saved pays for little once it does not pay any more.
	if g.second(1000, 2*checkpoint, 0) != Checkpoints || g.Stats().Why == "" {
		t.Errorf("answers wait twice as long: %+v", g.Stats())
	}
}

func TestAnswersThatDifferAreTriedEverMoreRarely(t *testing.T) {
	var g guest
	var trials []time.Duration
	for g.now < 4*time.Hour {
		if s := g.second(20, 0, 1); s == Lockstep {
			t.Fatal("lockstep for a guest whose answers all differ")
		} else if s == Trial {
			trials = append(trials, g.now)
		}
	}
	for i, want := 1, minBackoff; i < len(trials); i, want = i+1, min(2*want, maxBackoff) {
		if got := trials[i] - trials[i-1]; got != want {
			t.Errorf("trial %d comes %v after the one before; want %v", i+1, got, want)
		}
	}
	if f := g.Stats(); len(trials) != 12 || f.Differences != 12*trialDiffered || f.Differed != "port 5432: the content of a response" || f.Saved != 0 {
		t.Errorf("%d trials: %+v", len(trials), f)
	}
}

func TestATrialEnds(t *testing.T) {
	for name, end := range map[string]func(*guest){
		"the replica responds too late": func(g *guest) {
			for range trialAnswers {
				g.Late("port 80: only the guest has sent something", g.now)
			}
		},
		"too few responses matched in the trial": func(g *guest) {
			for range trialTime / Interval {
				g.second(1, 0, 0)
			}
		},
		"the replica can't run": func(g *guest) { g.Failed("the replica can't run", g.now) },
	} {
		var g guest
		g.second(100, 0, 0)
		if end(&g); g.State() != Checkpoints || g.Stats().Why != name || g.second(100, 0, 0) != Checkpoints {
			t.Errorf("%s: %+v", name, g.Stats())
		}
	}
}

func TestAQuietGuestLeavesTheOtherHostAlone(t *testing.T) {
	var g guest
	if g.second(minAnswers-1, 0, 0) != Checkpoints || g.Stats().Why != fewAnswers {
		t.Errorf("with few answers: %+v", g.Stats())
	}
	g.reach(t)
	began := g.now
	for g.second(0, 0, 0) == Lockstep && g.now < time.Hour {
	}
	if g.now-began != maxIdle {
		t.Errorf("lockstep ends after %v of silence", g.now-began)
	}
	g.reach(t) // without a rest
}

func TestWhoInsistsHasLockstepWheneverTheReplicaCanRun(t *testing.T) {
	var g guest
	g.Allow("", true, g.now)
	for range 100 {
		if g.second(1000, 0, 1) != Lockstep {
			t.Fatalf("%+v", g.Stats())
		}
	}
	if g.Allow("b needs its CPUs", true, g.now); g.second(100, 0, 0) != Checkpoints || g.Stats().Why != "b needs its CPUs" || g.Stats().Saved >= 0 {
		t.Errorf("%+v", g.Stats())
	}
	if g.Allow("", true, g.now); g.Stats().Why == "b needs its CPUs" || g.second(0, 0, 0) != Lockstep {
		t.Errorf("%+v", g.Stats())
	}
}

func TestLockstepEndsThoughCheckpointsWereSlowerWhenItBegan(t *testing.T) {
	var g guest
	g.Released(100, 100*10*checkpoint, g.now)
	if g.second(0, 0, 0) != Trial || g.second(100, checkpoint/5, 0) != Lockstep {
		t.Fatalf("%+v", g.Stats())
	}
	if g.second(100, 0, 1) != Checkpoints {
		t.Errorf("all answers differ: %+v", g.Stats())
	}
}

func TestWhoInsistsNoMoreGetsATrial(t *testing.T) {
	var g guest
	g.Allow("", true, g.now)
	g.second(0, 0, 0)
	g.Allow("", false, g.now)
	g.reach(t)
}
