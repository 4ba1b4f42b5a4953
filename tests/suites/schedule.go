package main

import (
	"cmp"
	"slices"
	"time"
)

// urgency is why a job is due. Lower values run first.
type urgency int

const (
	required    urgency = iota // a core job in CI
	changed                    // its directories have changed since its last pass, or it has failed
	neverPassed                // or the commit of its pass is not in this clone
	waiting                    // only other files have changed
	current                    // nothing has changed
)

func (u urgency) String() string {
	return [...]string{"core", "changed", "no pass", "unchanged", "current"}[u]
}

// task is a job in one run. Its times count from the start of the run.
type task struct {
	job
	urgency  urgency
	last     pass
	retry    bool
	verdict  verdict
	start    time.Duration
	took     time.Duration
	cpu      time.Duration
	results  string // of tests/report
	modified bool   // its directories differed from the commit when it started
}

func (t *task) estimate() time.Duration { return cmp.Or(t.last.duration, t.duration) }

// optional reports whether the time budget applies. A retry ignores it, or a real hang could be deferred for ever.
func (t *task) optional() bool { return t.urgency != required && !t.retry }

// prioritize sorts by urgency, and then by the age of the last pass. Core jobs keep the order of the list.
func prioritize(tasks []*task) {
	slices.SortStableFunc(tasks, func(a, b *task) int {
		if a.urgency == required && b.urgency == required {
			return 0
		}
		return cmp.Or(cmp.Compare(a.urgency, b.urgency), a.last.at.Compare(b.last.at))
	})
}

// next returns the index of the pending task to start now, or -1. A task may overtake one that waits for capacity only if it is
// expected to finish before that one can start.
func next(pending, running []*task, now, budget time.Duration) int {
	loadAt := func(when time.Duration) (load int) {
		for _, t := range running {
			if when == now || t.start+t.estimate() >= when {
				load += t.load
			}
		}
		return load
	}
	var blocked *task
	for i, t := range pending {
		end := now + t.estimate()
		switch {
		case t.optional() && end > budget:
		case loadAt(now)+t.load > fullLoad:
			blocked = cmp.Or(blocked, t)
		case blocked == nil || loadAt(end)+blocked.load > fullLoad:
			return i
		}
	}
	return -1
}
