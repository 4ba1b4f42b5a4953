package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/operations/tasks"
)

// Task is a user's operation, or long-running work that the cluster started itself.
type Task = tasks.Task

// Tasks is the response to GET /api/v1/tasks: running tasks, planned tasks, and those of the last day, each group
// newest first.
type Tasks struct {
	Tasks []Task `json:"tasks"`
	// More is how many the limit has left out.
	More int `json:"more,omitempty"`
	// Warnings name the members whose operations may be missing.
	Warnings []string `json:"warnings,omitempty"`
}

// TasksQuery selects tasks. The zero value selects the first 50.
type TasksQuery struct {
	Guest string
	Open  bool // only those that run or are planned (open=1)
	Limit int
}

// StopTaskRequest stops a task with the stop operation for its kind: POST /api/v1/tasks/{id}/stop. It does not wait,
// and the response is the task's previous state.
type StopTaskRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Tasks lists the tasks of all members.
func (c *Client) Tasks(ctx context.Context, q TasksQuery) (*Tasks, error) {
	v := url.Values{}
	if q.Guest != "" {
		v.Set("guest", q.Guest)
	}
	if q.Open {
		v.Set("open", "1")
	}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	return call[Tasks](ctx, c, http.MethodGet, "/tasks?"+v.Encode(), nil)
}

// StopTask stops a task.
func (c *Client) StopTask(ctx context.Context, id string, r StopTaskRequest) (*Task, error) {
	return call[Task](ctx, c, http.MethodPost, "/tasks/"+url.PathEscape(id)+"/stop", r)
}
