package alertpolicy

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A member that could not reach a receiver ranks last for as long as it has been failing, within these limits.
	minFailurePenalty, maxFailurePenalty = 10 * time.Minute, time.Hour
	// turnDelay is how much longer each member waits than the one before it for a pending message to be sent. That
	// member may hang, or reach neither the receiver nor a quorum.
	turnDelay = 90 * time.Second
	// If all members have failed, they back off for a quarter of the time that they have been failing, within these
	// limits.
	minBackoff, maxBackoff = 30 * time.Second, 15 * time.Minute
	// Never is longer than any wait. The caller asks again before then.
	Never = 365 * 24 * time.Hour
)

// Candidates returns the live members that take turns sending to a receiver: the overseers, and the member that reached
// it last. If all of these have failed, or overseers is nil, it returns all live members.
func Candidates(alive, overseers []string, r Record) []string {
	line := slices.DeleteFunc(slices.Clone(alive), func(m string) bool { return m != r.By && !slices.Contains(overseers, m) })
	if overseers == nil || !slices.ContainsFunc(line, func(m string) bool { return r.Failures[m].At == 0 }) {
		return alive
	}
	return line
}

// SendDelay returns how long after a message is due this member sends it. The first member sends at once. The order is:
// the member that reached the receiver last, the leader, then the others by name. alive has the members that this one
// sees, including itself.
func SendDelay(self string, alive []string, leader string, r Record, at time.Time) time.Duration {
	rank := func(m string) int {
		switch f, has := r.Failures[m]; {
		case has && at.Sub(time.Unix(f.At, 0)) < min(max(time.Duration(f.At-f.Since)*time.Second, minFailurePenalty), maxFailurePenalty):
			return rankFailed
		case m == r.By:
			return 0
		case m == leader:
			return 1
		}
		return 2
	}
	line := slices.Clone(alive)
	slices.SortFunc(line, func(a, b string) int {
		// Among failed members, the one with the oldest attempt comes first.
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(r.Failures[a].At, r.Failures[b].At), cmp.Compare(a, b))
	})
	if len(line) > 0 && rank(line[0]) == rankFailed {
		var first, last int64
		for _, m := range line {
			f := r.Failures[m]
			last = max(last, f.At)
			if first == 0 || f.Since < first {
				first = f.Since
			}
		}
		if pause := min(max(time.Duration(last-first)*time.Second/4, minBackoff), maxBackoff); at.Sub(time.Unix(last, 0)) < pause {
			return Never
		}
	}
	return time.Duration(max(0, slices.Index(line, self))) * turnDelay
}

// rankFailed is the rank of a member that recently failed to reach the receiver.
const rankFailed = 3
