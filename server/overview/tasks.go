package overview

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
)

const (
	// Tasks are listed for taskRetention, from at most maxTaskRecords events.
	taskRetention  = 24 * time.Hour
	maxTaskRecords = 10000
)

// TaskJournal caches the recent records of tasks.
type TaskJournal = Journal[tasks.Record]

// NewTaskJournal returns an empty TaskJournal.
func NewTaskJournal(h *history.History) *TaskJournal {
	return newJournal(h, history.Query{Selection: history.Selection{Kinds: tasks.Kinds}, Newest: maxTaskRecords}, taskRetention, "operations", tasks.Read)
}

// Tasks lists the tasks of a view. The records must have been read before the view was built, or just after.
func (v *View) Tasks(records []tasks.Record) []tasks.Task {
	f := v.Activity()
	f.Records = records
	return tasks.List(f)
}
