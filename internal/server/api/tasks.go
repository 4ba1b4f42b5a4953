package api

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/access"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/plain"
)

const (
	tasksShown, tasksMax = 50, 10000
	// pageRecords is how old the records may be that open pages share.
	pageRecords = time.Second / 2
)

// allTasks are the tasks, and warnings of what is missing in them.
func (s *Server) allTasks(r *http.Request) ([]console.Task, []string, error) {
	age := time.Duration(0)
	if r.Context().Value(lookingKey{}) == true {
		age = pageRecords
	}
	records, missing, err := s.journal.Records(r.Context(), age)
	if err != nil {
		return nil, nil, err
	}
	v, err := s.viewFor(r)
	if err != nil {
		return nil, nil, err
	}
	return v.Tasks(records), missing, nil
}

func (s *Server) tasks(r *http.Request) (any, error) {
	q, limit := r.URL.Query(), tasksShown
	if text := q.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > tasksMax {
			return nil, console.Errorf(console.CodeInvalid, "limit %q: a number from 1 to %d", plain.Short(text, nameBytes), tasksMax)
		}
	}
	all, missing, err := s.allTasks(r)
	if err != nil {
		return nil, err
	}
	guest, open := q.Get("guest"), q.Get("open") == "1"
	all = slices.DeleteFunc(all, func(t console.Task) bool { return guest != "" && t.Guest != guest || open && !t.Open() })
	return console.Tasks{Tasks: all[:min(len(all), limit)], More: max(0, len(all)-limit), Warnings: missing}, nil
}

var StopTask = declare(Declaration{
	Name: "stop-task", Route: "POST /api/v1/tasks/{id}/stop", Summary: "Cancel a running or planned task",
	Roles: staff, Quiet: true,
	Audit: logged("stop", "stopped", "a task[, {task}]", 0),
}, func(c *call, q *console.StopTaskRequest, t *console.Task) (action, error) {
	all, _, err := c.allTasks(c.r)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(t console.Task) bool { return t.ID == c.r.PathValue("id") })
	if i < 0 {
		return nil, console.Errorf(console.CodeRefused, "task %q was not found, or has finished: `pollux tasks` lists them", plain.Short(c.r.PathValue("id"), nameBytes))
	}
	switch *t = all[i]; {
	case !t.Open():
		return nil, console.Errorf(console.CodeRefused, "the task to %s is not running: its state is %s", t.Text, t.State)
	case t.Stop == nil:
		return nil, console.Errorf(console.CodeRefused, "the task to %s can't be stopped: %s", t.Text, t.Unstoppable)
	case t.Stop.Role == access.Administrator:
		err = need(c.r, access.Administrator, "stopping this task")
	}
	if err != nil || t.Lane == activity.Steps || t.Lane == activity.Replace || t.Lane == activity.Import || t.Lane == activity.Upload || t.Lane == activity.Move {
		return func() error { return c.d.StopOrder(c.ctx, cmp.Or(t.Runner, t.Member), t.ID, c.operator) }, err
	}
	// All other work is cancelled by an operation of its own.
	move, moving := c.Places.Moving(t.Guest)
	if t.Lane == activity.ReplicaMove && !moving {
		return nil, console.Errorf(console.CodeRefused, "the replica of %s is no longer moving", t.Guest)
	}
	cancel := map[activity.Lane]Request{
		activity.Disks:         CancelDiskJob.Request(t.Guest, console.CancelRequest{}),
		activity.Backup:        StopBackup.Request(t.Guest, console.BackupOrder{Host: t.Host}),
		activity.PlannedBackup: StopBackup.Request(t.Guest, console.BackupOrder{Host: t.Host}),
		activity.Drill:         StopDrill.Request(t.Guest, console.StopDrillRequest{}),
		activity.Export:        StopExport.Request(t.Guest, console.BackupOrder{}),
		activity.ReplicaMove:   SetHosts.Request(t.Guest, console.SetHostsRequest{Hosts: move.Before}),
		activity.Maintenance:   SetMaintenance.Request(t.Host, console.MaintenanceRequest{}),
		activity.Window:        CancelMaintenance.Request(t.Host, console.CallOffMaintenanceRequest{}),
	}[t.Lane]
	return func() error {
		if t.Lane == activity.ReplicaMove || t.Lane == activity.Maintenance { // their runners don't learn who has cancelled them
			c.d.Operators().RecordAnyway(c.ctx, c.operator, t.Guest, c.what, map[string]any{"task": t.ID})
		}
		return c.delegate(c.r, cancel, c.envelope, nil)
	}, c.delegate(c.r, cancel, envelope{operator: c.operator, dryRun: true}, nil)
})
