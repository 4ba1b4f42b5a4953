package backupplan

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/internal/schedule"
)

// RetryPauses are those before each further attempt of a round. After the last one the next round is waited for.
var RetryPauses = []time.Duration{2 * time.Second, time.Minute, 10 * time.Minute, time.Hour}

// Facts are what a host knows beside the state.
type Facts struct {
	Self    string
	Now     time.Time
	Sources []string // those of the guest whose daemons are alive
	// Working says that this daemon makes a backup of the guest.
	Working bool
	// ClaimLost says that the daemon of the host that has the claim is gone.
	ClaimLost bool
}

// Step is what a host has to do.
type Step int

const (
	Wait     Step = iota
	Begin         // an attempt
	BrokeOff      // note that the attempt under way has failed: its host can't do that any more
)

// Decide says what a host does about the plan of a guest.
func (s *State) Decide(f Facts) Step {
	switch {
	case f.Working:
		return Wait
	case s.Claim != nil:
		if s.Claim.Host == f.Self || f.ClaimLost {
			return BrokeOff
		}
		return Wait
	case s.Plan == nil:
		return Wait
	}
	hosts := f.Sources
	if s.Plan.Host != "" {
		hosts = slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h != s.Plan.Host })
	}
	if !s.due(f.Now) {
		again := s.retry()
		if again.IsZero() || f.Now.Before(again) && !schedule.Ahead(s.Failure.At, f.Now) {
			return Wait
		}
		if len(hosts) > 1 && hosts[0] == s.Failure.Host { // the other one may reach the file server
			hosts = hosts[1:]
		}
	}
	if len(hosts) > 0 && hosts[0] == f.Self {
		return Begin
	}
	return Wait
}

// due says that a new round has to begin.
func (s *State) due(now time.Time) bool {
	return s.Ordered || s.replacementDue(now) || !s.unchanged && s.times.Due(latest(now, s.Plan.Since, s.Round), now)
}

// retry is when the round's next attempt begins; zero: it has none.
func (s *State) retry() time.Time {
	if s.Failure == nil || s.Failed < 1 || s.Failed > len(RetryPauses) {
		return time.Time{}
	}
	return s.Failure.At.Add(RetryPauses[s.Failed-1])
}

// latest is the last one of some moments. Those of a clock that was ahead don't count.
func latest(now time.Time, moments ...time.Time) (last time.Time) {
	for _, at := range moments {
		if at.After(last) && !schedule.Ahead(at, now) {
			last = at
		}
	}
	return last
}

// Series is a folder of backups that build on each other.
type Series struct {
	Backups int // that are whole
	Damaged bool
}

// Continues says whether the next backup goes into the newest of the series, which are given from the oldest on.
func (p *Plan) Continues(all []Series) bool {
	return len(all) > 0 && !all[len(all)-1].Damaged && all[len(all)-1].Backups < p.FullEvery
}

// Expired is how many of the series, from the oldest on, are deleted: those without which enough backups are left. Ages play no part, so neither
// a wrong clock nor weeks of failures cost a backup. Of a damaged series none counts.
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
