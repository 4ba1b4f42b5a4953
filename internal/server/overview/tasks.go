package overview

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/peers/history"
)

const (
	// tasksFor is how far back tasks are listed, as far as that takes no more than recordsMax events.
	tasksFor   = 24 * time.Hour
	recordsMax = 10000
)

// TaskJournal has the recent records of tasks.
type TaskJournal = Journal[activity.Record]

// NewTaskJournal makes one that has read nothing yet.
func NewTaskJournal(h *history.History) *TaskJournal {
	return newJournal(h, history.Query{Selection: history.Selection{Kinds: activity.Kinds}, Newest: recordsMax}, tasksFor, "operations", activity.Read)
}

// Tasks are those of a view. The records have to be from before it, or at most a moment younger.
func (v *View) Tasks(records []activity.Record) []activity.Task {
	f := v.Activity()
	f.Records = records
	return activity.List(f)
}
