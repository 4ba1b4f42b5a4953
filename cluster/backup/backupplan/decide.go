package backupplan

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/internal/schedule"
)

// RetryDelays are the delays before each retry within a round. After the last retry, the plan waits for the next round.
var RetryDelays = []time.Duration{2 * time.Second, time.Minute, 10 * time.Minute, time.Hour}

// Facts are a host's local inputs to Decide.
type Facts struct {
	Self    string
	Now     time.Time
	Sources []string // the guest's Sources whose daemons are alive
	// Working is true if this daemon is backing up the guest.
	Working bool
	// ClaimLost is true if the daemon of the host that holds the claim is gone.
	ClaimLost bool
}

// Step is what a host has to do.
type Step int

const (
	Wait        Step = iota
	Begin            // start an attempt
	Interrupted      // record the claimed attempt as failed, since its host no longer can
)

// Decide returns what a host must do for the plan of a guest.
func (s *State) Decide(f Facts) Step {
	switch {
	case f.Working:
		return Wait
	case s.Claim != nil:
		if s.Claim.Host == f.Self || f.ClaimLost {
			return Interrupted
		}
		return Wait
	case s.Plan == nil:
		return Wait
	}
	hosts := f.Sources
	if s.Plan.Host != "" {
		hosts = slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h != s.Plan.Host })
	}
	if !s.Due(f.Now) {
		return Wait
	}
	if !s.due(f.Now) && len(hosts) > 1 && hosts[0] == s.Failure.Host { // the other one may reach the file server
		hosts = hosts[1:]
	}
	if len(hosts) > 0 && hosts[0] == f.Self {
		return Begin
	}
	return Wait
}

// Due reports whether an attempt should start. The guest must have a plan.
func (s *State) Due(now time.Time) bool {
	again := s.nextRetry()
	return s.due(now) || !again.IsZero() && (!now.Before(again) || schedule.Ahead(s.Failure.At, now))
}

// due reports whether a new round must start.
func (s *State) due(now time.Time) bool {
	return s.Requested || s.replacementDue(now) || !s.unchanged && s.times.Due(latest(now, s.Plan.Since, s.Round), now)
}

// nextRetry returns when the round's next attempt starts, or the zero time if there is none.
func (s *State) nextRetry() time.Time {
	if s.Failure == nil || s.Failed < 1 || s.Failed > len(RetryDelays) {
		return time.Time{}
	}
	return s.Failure.At.Add(RetryDelays[s.Failed-1])
}

// latest returns the latest of the given times, ignoring those from a clock that was ahead.
func latest(now time.Time, times ...time.Time) (last time.Time) {
	for _, at := range times {
		if at.After(last) && !schedule.Ahead(at, now) {
			last = at
		}
	}
	return last
}

// Series is a folder of backups that build on each other.
type Series struct {
	Backups int // number of complete backups
	Damaged bool
}

// Continues reports whether the next backup goes into the newest series. all is sorted oldest first.
func (p *Plan) Continues(all []Series) bool {
	return len(all) > 0 && !all[len(all)-1].Damaged && (p.FullEvery == 0 || all[len(all)-1].Backups < p.FullEvery)
}

// Expired returns how many of the oldest series can be deleted while Keep backups remain. Age is ignored, so neither a
// wrong clock nor weeks of failures cost a backup. The backups of a damaged series do not count.
func (p *Plan) Expired(all []Series) int {
	left := 0
	for i, s := range slices.Backward(all) {
		if !s.Damaged {
			left += s.Backups
		}
		if left >= p.Keep {
			return i
		}
	}
	return 0
}
