package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/operations/tasks"
)

// Task is an order of somebody, or long work that the cluster has begun by itself.
type Task = tasks.Task

// Tasks is the answer to GET /api/v1/tasks: those that run, those that are planned, and those of the last day, each with the newest first.
type Tasks struct {
	Tasks []Task `json:"tasks"`
	// More is how many the limit has left out.
	More int `json:"more,omitempty"`
	// Warnings say whose orders may be missing.
	Warnings []string `json:"warnings,omitempty"`
}

// TasksQuery says which tasks are wanted. Its zero value is for the first 50.
type TasksQuery struct {
	Guest string
	Open  bool // only those that run or are planned (open=1)
	Limit int
}

// StopTaskRequest stops a task by the order that ends such work: POST /api/v1/tasks/{id}/stop. It does not wait, and the answer is the task as it was.
type StopTaskRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Tasks tells what is going on, whichever member has taken the orders.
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
