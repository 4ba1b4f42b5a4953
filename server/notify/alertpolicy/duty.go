package alertpolicy

import (
	"cmp"
	"slices"
	"time"
)

const (
	// failureCounts is how long a member that could not reach a receiver stands behind the others; longer, the longer it has failed.
	failureCounts, failureCountsMost = 10 * time.Minute, time.Hour
	// turn is how much longer each member waits than the one before it, where nobody has told the receiver what there is to tell: that one may
	// hang, or reach neither the receiver nor a majority.
	turn = 90 * time.Second
	// Where all have failed there is a pause between two attempts, a quarter of the time since when it is so.
	pauseLeast, pauseMost = 30 * time.Second, 15 * time.Minute
	// Never is longer than anybody waits: it is looked at again before.
	Never = 365 * 24 * time.Hour
)

// Line are those of the members that are alive who take turns with a receiver: the overseers, and who has reached it last. Once all of these have
// failed, everybody does. overseers are nil where all members are.
func Line(alive, overseers []string, r Record) []string {
	line := slices.DeleteFunc(slices.Clone(alive), func(m string) bool { return m != r.By && !slices.Contains(overseers, m) })
	if overseers == nil || !slices.ContainsFunc(line, func(m string) bool { return r.Failures[m].At == 0 }) {
		return alive
	}
	return line
}

// Turn is how long after a message was due a member sends it itself. The first in line sends at once: who has reached the receiver before, then
// the leader, then the others by name. alive are the members that this one sees, itself included.
func Turn(self string, alive []string, leader string, r Record, at time.Time) time.Duration {
	rank := func(m string) int {
		switch f, has := r.Failures[m]; {
		case has && at.Sub(time.Unix(f.At, 0)) < min(max(time.Duration(f.At-f.Since)*time.Second, failureCounts), failureCountsMost):
			return failed
		case m == r.By:
			return 0
		case m == leader:
			return 1
		}
		return 2
	}
	line := slices.Clone(alive)
	slices.SortFunc(line, func(a, b string) int {
		// Of those that have all failed, the one comes first that has not tried for the longest time.
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(r.Failures[a].At, r.Failures[b].At), cmp.Compare(a, b))
	})
	if len(line) > 0 && rank(line[0]) == failed {
		var first, last int64
		for _, m := range line {
			f := r.Failures[m]
			last = max(last, f.At)
			if first == 0 || f.Since < first {
				first = f.Since
			}
		}
		if pause := min(max(time.Duration(last-first)*time.Second/4, pauseLeast), pauseMost); at.Sub(time.Unix(last, 0)) < pause {
			return Never
		}
	}
	return time.Duration(max(0, slices.Index(line, self))) * turn
}

// failed is the place in line of whoever could not reach the receiver lately.
const failed = 3
