package overview

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
)

const (
	// tasksFor is how far back tasks are listed, as far as that takes no more than recordsMax events.
	tasksFor   = 24 * time.Hour
	recordsMax = 10000
)

// TaskJournal has the recent records of tasks.
type TaskJournal = Journal[tasks.Record]

// NewTaskJournal makes one that has read nothing yet.
func NewTaskJournal(h *history.History) *TaskJournal {
	return newJournal(h, history.Query{Selection: history.Selection{Kinds: tasks.Kinds}, Newest: recordsMax}, tasksFor, "operations", tasks.Read)
}

// Tasks are those of a view. The records have to be from before it, or at most a moment younger.
func (v *View) Tasks(records []tasks.Record) []tasks.Task {
	f := v.Activity()
	f.Records = records
	return tasks.List(f)
}
