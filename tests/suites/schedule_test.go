package main

import (
	"testing"
	"time"
)

func TestNextTask(t *testing.T) {
	queued := func(minutes, load int) *task {
		return &task{job: job{duration: time.Duration(minutes) * time.Minute, load: load}, urgency: changed}
	}
	mandatory, retry, measured := queued(60, 50), queued(60, 100), queued(1, 50)
	mandatory.urgency, retry.retry, measured.last.duration = required, true, time.Hour
	for name, c := range map[string]struct {
		pending, running []*task
		want             int
	}{
		"in order":                       {[]*task{queued(5, 50), queued(1, 50)}, []*task{queued(9, 50)}, 0},
		"too long for the budget":        {[]*task{queued(9, 50), queued(8, 50)}, nil, 1},
		"the recorded duration counts":   {[]*task{measured}, nil, -1},
		"core jobs ignore the budget":    {[]*task{mandatory}, nil, 0},
		"retries ignore the budget":      {[]*task{retry}, nil, 0},
		"an overdue job still has load":  {[]*task{queued(1, 1)}, []*task{queued(1, 100)}, -1},
		"overtaking must cause no delay": {[]*task{retry, queued(4, 50), queued(2, 50)}, []*task{queued(5, 50)}, 2},
	} {
		if got := next(c.pending, c.running, 2*time.Minute, 10*time.Minute); got != c.want {
			t.Errorf("%s: task %d, want %d", name, got, c.want)
		}
	}
}
