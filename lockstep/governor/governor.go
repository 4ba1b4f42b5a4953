// Package governor chooses between checkpoints and lockstep for one guest, by the latency of its answers.
//
//	Checkpoints ──> Trial ──> Lockstep
//	     ^            │          │
//	     └────────────┴──────────┘   with a backoff that doubles each time
//
// With checkpoints it measures how long an answer waits for its epoch. In a trial the replica executes and its output
// is compared, but answers are still released with their epochs. In lockstep it keeps an account of the time that each
// answer saves or loses against that wait. It falls back when the account is overdrawn, or most answers need a
// checkpoint.
//
// The package does no I/O, reads no clock and is not safe for concurrent use.
package governor

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// State determines when a guest's answers are released.
type State string

const (
	Checkpoints State = "checkpoints"  // each with its epoch; the replica does not execute
	Trial       State = "trial"        // the same, after comparison with the replica's output
	Lockstep    State = ipc.InLockstep // as soon as the replica has produced the same output
)

const (
	// Interval is how often Decide is called.
	Interval = time.Second

	// minBackoff and maxBackoff bound the delay after lockstep has not paid off. The backoff is reset once lockstep has
	// lasted for steady.
	minBackoff = 10 * time.Second
	maxBackoff = time.Hour
	steady     = time.Minute
	// maxIdle is how long the replica executes a guest that sends no answers.
	maxIdle = time.Minute
	// minAnswers per second suffice to measure their latency, and justify a trial.
	minAnswers = 16

	// A trial passes as soon as trialAgreed of the last 16 answers have matched. The replica executes slowly until the
	// host has mapped its memory, so late answers only prolong the trial, up to trialAnswers or trialTime.
	trialAgreed   = 12
	trialDiffered = 8
	trialAnswers  = 64
	trialTime     = 3 * time.Second

	// The account's unit is the total time that one second's answers would wait for checkpoints, and at least unitMin.
	// It starts with one unit and holds at most creditUnits, so that a good hour does not pay for a bad minute. A debt
	// of one unit ends lockstep before the second is over.
	unitMin     = 40 * time.Millisecond
	creditUnits = 5
	// smoothing is the approximate number of seconds over which rates are averaged.
	smoothing = 8
	// While the load differs by the factor loadChange from the load at which lockstep failed, the backoff is divided by
	// backoffCut.
	loadChange = 4
	backoffCut = 16

	// A frame waits for the replica's output timeoutFactor times as long as it would for its epoch. That must exceed
	// the time that the replica takes to start and catch up, or each checkpoint would cause the next.
	timeoutFactor  = 3
	minTimeout     = time.Millisecond
	maxTimeout     = 500 * time.Millisecond
	defaultTimeout = 100 * time.Millisecond // until the wait for a checkpoint has been measured
)

// Stats describes the results of lockstep.
type Stats struct {
	State State
	Why   string // why State is not Lockstep
	// Differed describes the first difference since the last trial began.
	Differed string
	// Checkpoint is how long an answer waits for its epoch, and Wait how long one waited in the last second of lockstep
	// that had answers. 0 means unknown.
	Checkpoint, Wait time.Duration
	// Saved is the total time that answers have saved in lockstep.
	Saved time.Duration
	// Agreed counts the answers that the replica matched. Differences and Late count the checkpoints for the others.
	Agreed, Differences, Late uint64
}

// Governor decides for one guest. Its zero value is in the state Checkpoints.
type Governor struct {
	f           Stats
	forced      bool
	unavailable bool

	since, lastAnswer time.Duration // when the state began, and the end of the last second with answers
	backoff, until    time.Duration

	answers int           // in this second
	agreed  int           // of those, the ones that matched
	waited  time.Duration // their total wait
	account time.Duration

	load       float64       // answers per second, smoothed
	surplus    float64       // matched minus unmatched answers since lockstep began, smoothed
	saved      time.Duration // since lockstep began
	failedLoad float64       // when the backoff began
	failedWait time.Duration // an answer's wait when the account was overdrawn; 0 once checkpoints are measured again

	compared, differed int    // in this trial
	recent             uint16 // one bit for each of its last answers, set if it matched
}

// Stats returns the current statistics.
func (g *Governor) Stats() Stats {
	f := g.f
	f.State = g.State()
	return f
}

// State returns the current state.
func (g *Governor) State() State {
	if g.f.State == "" {
		return Checkpoints
	}
	return g.f.State
}

// Allow records why the replica can't execute, or with "" that it can. If forced is true, lockstep is used without a
// trial and regardless of its cost.
func (g *Governor) Allow(whyNot string, forced bool, now time.Duration) {
	if forced != g.forced {
		g.forced, g.until = forced, 0
		g.begin(Checkpoints, "", now) // the wait for a checkpoint may never have been measured
	}
	switch {
	case whyNot != "" && g.State() != Checkpoints:
		g.begin(Checkpoints, whyNot, now)
	case whyNot != "":
		g.f.Why = whyNot
	case g.unavailable || g.f.Why == "" && g.State() == Checkpoints:
		g.f.Why = "lockstep has not been tried yet"
	}
	g.unavailable = whyNot != ""
}

// Failed records that the replica could not execute, or should not have, and starts a backoff.
func (g *Governor) Failed(why string, now time.Duration) {
	if g.State() != Checkpoints {
		g.fallBack(why, now)
	}
}

// Released records released answers and their total wait.
func (g *Governor) Released(answers int, waited, now time.Duration) {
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

// Agreed records that the replica matched an answer.
func (g *Governor) Agreed(now time.Duration) {
	g.f.Agreed++
	g.agreed++
	g.recordTrial(true, now)
}

// Differed records that the replica's output differed from the primary's.
func (g *Governor) Differed(what string, now time.Duration) {
	g.f.Differences++
	if g.differed++; g.differed == 1 {
		g.f.Differed = what
	}
	g.recordTrial(false, now)
}

// Late records that the replica did not produce an answer in time.
func (g *Governor) Late(what string, now time.Duration) {
	if g.f.Late++; g.f.Differed == "" {
		g.f.Differed = what
	}
	g.recordTrial(false, now)
}

// recordTrial counts the outcome of a comparison towards a running trial.
func (g *Governor) recordTrial(agreed bool, now time.Duration) {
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

// CompareTimeout returns how long a frame waits for the replica's output.
func (g *Governor) CompareTimeout() time.Duration {
	if g.f.Checkpoint == 0 {
		return defaultTimeout
	}
	return min(max(timeoutFactor*g.f.Checkpoint, minTimeout), maxTimeout)
}

// Decide is called once per Interval.
func (g *Governor) Decide(now time.Duration) {
	answers, agreed, mean := g.answers, g.agreed, g.waited/time.Duration(max(g.answers, 1))
	g.answers, g.agreed, g.waited = 0, 0, 0
	if answers > 0 {
		g.lastAnswer = now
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
		if g.lastAnswer-g.since >= steady {
			g.backoff = 0
		}
		switch {
		case g.account < 0:
			g.overdrawn(mean, now)
		case g.forced:
		case answers >= minAnswers && g.surplus < 0: // the account may be based on checkpoints under a heavier load
			g.fallBack(tooDifferent, now)
		case now-max(g.lastAnswer, g.since) >= maxIdle:
			g.begin(Checkpoints, fewAnswers, now)
		}
	}
}

const (
	fewAnswers   = "the guest sends too few responses to gain anything"
	tooDifferent = "the responses of primary and replica differ too often"
)

// consider ends a second in the state Checkpoints, and may start a trial.
func (g *Governor) consider(answers int, mean, now time.Duration) {
	if answers >= minAnswers || answers > 0 && g.f.Checkpoint == 0 {
		g.f.Checkpoint = mean
	}
	if answers >= minAnswers {
		if g.failedWait > 0 && mean > g.failedWait+g.failedWait/4 && g.backoff == minBackoff {
			g.until = now // the load has grown, and checkpoints are slower still
		}
		g.failedWait = 0
	}
	switch {
	case g.unavailable || g.backingOff(now):
	case g.forced:
		g.compare(Lockstep, "", now)
	case answers >= minAnswers:
		g.load = float64(answers)
		g.compare(Trial, "the replica's responses are being compared", now)
	default:
		g.f.Why = fewAnswers
	}
}

// backingOff reports whether it is too early for another trial.
func (g *Governor) backingOff(now time.Duration) bool {
	changed := g.load > loadChange*g.failedLoad || loadChange*g.load < g.failedLoad
	return now < g.until && (!changed || now-g.since < max(minBackoff, g.backoff/backoffCut))
}

// compare enters a state in which the replica executes.
func (g *Governor) compare(s State, why string, now time.Duration) {
	g.compared, g.differed, g.recent, g.f.Differed = 0, 0, 0, ""
	g.begin(s, why, now)
}

func (g *Governor) overdrawn(wait, now time.Duration) {
	if g.forced {
		g.account = 0
		return
	}
	g.fallBack(fmt.Sprintf("responses have waited longer in lockstep than the %v that a checkpoint takes", g.f.Checkpoint.Round(10*time.Microsecond)), now)
	g.failedWait = wait
}

func (g *Governor) fallBack(why string, now time.Duration) {
	if g.State() == Lockstep && (now-g.since >= steady || now-g.since >= minBackoff && g.saved > 0) {
		g.backoff = 0
	}
	g.backoff = min(max(2*g.backoff, minBackoff), maxBackoff)
	g.until, g.failedLoad = now+g.backoff, g.load
	g.begin(Checkpoints, why, now)
}

func (g *Governor) begin(s State, why string, now time.Duration) {
	g.f.State, g.f.Why, g.since = s, why, now
	g.answers, g.agreed, g.waited, g.account = 0, 0, 0, g.unit()
	g.surplus, g.saved, g.failedWait = 0, 0, 0
}
