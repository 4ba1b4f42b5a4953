// Package governor decides for one guest between checkpoints and lockstep, by what its answers wait.
//
//	Checkpoints ──> Trial ──> Lockstep
//	     ^            │          │
//	     └────────────┴──────────┘   and a rest, twice as long each time
//
// With checkpoints it learns what an answer waits for its epoch. In a trial the replica runs and is compared, and answers still leave with their epochs. In
// lockstep it keeps an account of what each answer has waited less than that, or more, and leaves once the account is overdrawn, or most answers need a checkpoint.
//
// The package does no I/O and has no clock. Its owner guards it with his own lock.
package governor

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// State is how a guest's answers leave.
type State string

const (
	Checkpoints State = "checkpoints"  // each with its epoch. The replica does not run
	Trial       State = "trial"        // the same, once the replica's run has said it too, or has not
	Lockstep    State = ipc.InLockstep // at once, if the run has said it too
)

const (
	// Every is how often Decide is called.
	Every = time.Second

	// restMin is the rest after lockstep has not paid, and restMax the longest. After lockstep has lasted for steady it begins anew.
	restMin = 10 * time.Second
	restMax = time.Hour
	steady  = time.Minute
	// quietMost is for how long the replica runs a guest that answers nobody.
	quietMost = time.Minute
	// enough answers in a second tell what they wait, and are worth a trial.
	enough = 16

	// A trial is passed as soon as trialAgreed of the last 16 answers were agreed upon. A run is slow until the host has mapped its memory, so lateness
	// only puts that off, for up to trialAnswers or trialTime.
	trialAgreed   = 12
	trialDiffered = 8
	trialAnswers  = 64
	trialTime     = 3 * time.Second

	// The account is in units of what a second's answers would wait for checkpoints, at least unitMin. It begins with one unit and holds
	// at most creditUnits, so that a good hour does not pay for a bad minute. A debt of one unit ends lockstep before the second is over.
	unitMin     = 40 * time.Millisecond
	creditUnits = 5
	// smoothing is over about how many seconds rates are averaged.
	smoothing = 8
	// While the load differs by the factor loadChange from the one that lockstep failed with, the rest is shorter by the factor restCut.
	loadChange = 4
	restCut    = 16

	// A frame waits for the run for patienceWaits times what it would wait for its epoch: longer than a run takes to begin and to catch up, or each
	// checkpoint would bring about the next.
	patienceWaits = 3
	patienceMin   = time.Millisecond
	patienceMax   = 500 * time.Millisecond
	patienceBlind = 100 * time.Millisecond // where no answer has had a checkpoint yet
)

// Figures are what has come of lockstep.
type Figures struct {
	State State
	Why   string // it is not Lockstep
	// Differed is what has differed first since the last trial began.
	Differed string
	// Checkpoint is what an answer waits for its epoch, and Wait what one has waited in the last second of lockstep that had any. 0: not known.
	Checkpoint, Wait time.Duration
	// Saved is what all answers together have waited less in lockstep.
	Saved time.Duration
	// Agreed are the answers that the run has said too. Differences and Late count the checkpoints for those that it has not.
	Agreed, Differences, Late uint64
}

// Governor decides for one guest. Its zero value has checkpoints.
type Governor struct {
	f       Figures
	insists bool
	barred  bool

	since, heard time.Duration // when the state began, and the last second ended that had answers
	rest, until  time.Duration

	answers int           // of this second
	agreed  int           // of those
	waited  time.Duration // by all of them
	account time.Duration

	load       float64       // answers a second, smoothed
	surplus    float64       // agreed answers less the others in this lockstep, smoothed
	saved      time.Duration // in this lockstep
	failedLoad float64       // when the rest began
	failedWait time.Duration // of an answer when the account was overdrawn; 0 once checkpoints have been measured again

	compared, differed int    // in this trial
	recent             uint16 // a bit for each of its last answers that was agreed upon
}

// Figures are those of now.
func (g *Governor) Figures() Figures {
	f := g.f
	f.State = g.State()
	return f
}

// State is that of now.
func (g *Governor) State() State {
	if g.f.State == "" {
		return Checkpoints
	}
	return g.f.State
}

// Allow says why the replica can't run, or with "" that it can. Who insists has lockstep without a trial, whatever it costs.
func (g *Governor) Allow(whyNot string, insists bool, now time.Duration) {
	if insists != g.insists {
		g.insists, g.until = insists, 0
		g.begin(Checkpoints, "", now) // what a checkpoint takes may never have been measured
	}
	switch {
	case whyNot != "" && g.State() != Checkpoints:
		g.begin(Checkpoints, whyNot, now)
	case whyNot != "":
		g.f.Why = whyNot
	case g.barred || g.f.Why == "" && g.State() == Checkpoints:
		g.f.Why = "lockstep has not been tried yet"
	}
	g.barred = whyNot != ""
}

// Failed says that the replica could not run, or should not have. It gets a rest.
func (g *Governor) Failed(why string, now time.Duration) {
	if g.State() != Checkpoints {
		g.fallBack(why, now)
	}
}

// Left says that answers have left, and how long all of them together have waited.
func (g *Governor) Left(answers int, waited, now time.Duration) {
	g.answers, g.waited = g.answers+answers, g.waited+waited
	if g.State() != Lockstep || g.f.Checkpoint == 0 {
		return
	}
	saved := time.Duration(answers)*g.f.Checkpoint - waited
	g.f.Saved += saved
	g.saved += saved
	unit := g.unit()
	if g.account = min(g.account+saved, creditUnits*unit); g.account < -unit {
		g.overdrawn(g.waited/time.Duration(max(g.answers, 1)), now)
	}
}

func (g *Governor) unit() time.Duration {
	return max(unitMin, time.Duration(g.load*float64(g.f.Checkpoint)))
}

// Agreed says that the run has said an answer too.
func (g *Governor) Agreed(now time.Duration) {
	g.f.Agreed++
	g.agreed++
	g.tried(true, now)
}

// Differed says that the run has said something else than the guest.
func (g *Governor) Differed(what string, now time.Duration) {
	g.f.Differences++
	if g.differed++; g.differed == 1 {
		g.f.Differed = what
	}
	g.tried(false, now)
}

// Late says that the run has not said in time what the guest has.
func (g *Governor) Late(what string, now time.Duration) {
	if g.f.Late++; g.f.Differed == "" {
		g.f.Differed = what
	}
	g.tried(false, now)
}

// tried takes the outcome of a comparison into a trial.
func (g *Governor) tried(agreed bool, now time.Duration) {
	if g.State() != Trial {
		return
	}
	g.compared++
	if g.recent <<= 1; agreed {
		g.recent |= 1
	}
	switch {
	case bits.OnesCount16(g.recent) >= trialAgreed:
		g.begin(Lockstep, "", now)
	case g.differed >= trialDiffered:
		g.fallBack(tooDifferent, now)
	case g.compared >= trialAnswers:
		g.fallBack("the replica responds too late", now)
	}
}

// Patience is for how long a frame waits for the run.
func (g *Governor) Patience() time.Duration {
	if g.f.Checkpoint == 0 {
		return patienceBlind
	}
	return min(max(patienceWaits*g.f.Checkpoint, patienceMin), patienceMax)
}

// Decide is called once in Every.
func (g *Governor) Decide(now time.Duration) {
	answers, agreed, mean := g.answers, g.agreed, g.waited/time.Duration(max(g.answers, 1))
	g.answers, g.agreed, g.waited = 0, 0, 0
	if answers > 0 {
		g.heard = now
	}
	g.load += (float64(answers) - g.load) / smoothing
	switch g.State() {
	case Checkpoints:
		g.consider(answers, mean, now)
	case Trial:
		if now-g.since >= trialTime {
			g.fallBack("too few responses matched in the trial", now)
		}
	case Lockstep:
		if answers > 0 {
			g.f.Wait = mean
		}
		g.surplus += (float64(2*agreed-answers) - g.surplus) / smoothing
		if g.heard-g.since >= steady {
			g.rest = 0
		}
		switch {
		case g.account < 0:
			g.overdrawn(mean, now)
		case g.insists:
		case answers >= enough && g.surplus < 0: // the account may be kept against the checkpoints of a heavier load
			g.fallBack(tooDifferent, now)
		case now-max(g.heard, g.since) >= quietMost:
			g.begin(Checkpoints, fewAnswers, now)
		}
	}
}

const (
	fewAnswers   = "the guest sends too few responses to gain anything"
	tooDifferent = "the responses of primary and replica differ too often"
)

// consider ends a second of checkpoints.
func (g *Governor) consider(answers int, mean, now time.Duration) {
	if answers >= enough || answers > 0 && g.f.Checkpoint == 0 {
		g.f.Checkpoint = mean
	}
	if answers >= enough {
		if g.failedWait > 0 && mean > g.failedWait+g.failedWait/4 && g.rest == restMin {
			g.until = now // the load has grown, and checkpoints are slower still
		}
		g.failedWait = 0
	}
	switch {
	case g.barred || g.rests(now):
	case g.insists:
		g.compare(Lockstep, "", now)
	case answers >= enough:
		g.load = float64(answers)
		g.compare(Trial, "the replica's responses are being compared", now)
	default:
		g.f.Why = fewAnswers
	}
}

// rests reports that it is too early for another trial.
func (g *Governor) rests(now time.Duration) bool {
	changed := g.load > loadChange*g.failedLoad || loadChange*g.load < g.failedLoad
	return now < g.until && (!changed || now-g.since < max(restMin, g.rest/restCut))
}

// compare has the replica run.
func (g *Governor) compare(s State, why string, now time.Duration) {
	g.compared, g.differed, g.recent, g.f.Differed = 0, 0, 0, ""
	g.begin(s, why, now)
}

func (g *Governor) overdrawn(wait, now time.Duration) {
	if g.insists {
		g.account = 0
		return
	}
	g.fallBack(fmt.Sprintf("responses have waited longer in lockstep than the %v that a checkpoint takes", g.f.Checkpoint.Round(10*time.Microsecond)), now)
	g.failedWait = wait
}

func (g *Governor) fallBack(why string, now time.Duration) {
	if g.State() == Lockstep && (now-g.since >= steady || now-g.since >= restMin && g.saved > 0) {
		g.rest = 0
	}
	g.rest = min(max(2*g.rest, restMin), restMax)
	g.until, g.failedLoad = now+g.rest, g.load
	g.begin(Checkpoints, why, now)
}

func (g *Governor) begin(s State, why string, now time.Duration) {
	g.f.State, g.f.Why, g.since = s, why, now
	g.answers, g.agreed, g.waited, g.account = 0, 0, 0, g.unit()
	g.surplus, g.saved, g.failedWait = 0, 0, 0
}
