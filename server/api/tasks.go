package api

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	defaultTasks, maxTasks = 50, 10000
	// pageRecordsMaxAge is how long open pages share the same records.
	pageRecordsMaxAge = time.Second / 2
)

// allTasks returns the tasks, and warnings about what is missing.
func (s *Server) allTasks(r *http.Request) ([]console.Task, []string, error) {
	age := time.Duration(0)
	if r.Context().Value(pageViewKey{}) == true {
		age = pageRecordsMaxAge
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
	q, limit := r.URL.Query(), defaultTasks
	if text := q.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > maxTasks {
			return nil, console.Errorf(console.CodeInvalid, "limit %q: a number from 1 to %d", textfmt.Short(text, nameBytes), maxTasks)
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
		return nil, console.Errorf(console.CodeRefused, "task %q was not found, or has finished: `pollux tasks` lists them", textfmt.Short(c.r.PathValue("id"), nameBytes))
	}
	switch *t = all[i]; {
	case !t.Open():
		return nil, console.Errorf(console.CodeRefused, "the task to %s is not running: its state is %s", t.Text, t.State)
	case t.Stop == nil:
		return nil, console.Errorf(console.CodeRefused, "the task to %s can't be stopped: %s", t.Text, t.Unstoppable)
	case t.Stop.Role == auth.Administrator:
		err = requireRole(c.r, auth.Administrator, "stopping this task")
	}
	if err != nil || slices.Contains([]tasks.Lane{tasks.Steps, tasks.Replace, tasks.Import, tasks.Upload, tasks.Move, tasks.SiteTest}, t.Lane) {
		return func() error { return c.d.StopTask(c.ctx, cmp.Or(t.Runner, t.Member, t.Host), t.ID, c.operator) }, err
	}
	// All other work is cancelled by an operation of its own.
	move, moving := c.Places.Moving(t.Guest)
	if t.Lane == tasks.ReplicaMove && !moving {
		return nil, console.Errorf(console.CodeRefused, "the replica of %s is no longer moving", t.Guest)
	}
	cancel := map[tasks.Lane]Request{
		tasks.Disks:         CancelDiskJob.Request(t.Guest, console.CancelRequest{}),
		tasks.Backup:        StopBackup.Request(t.Guest, console.BackupOrder{Host: t.Host}),
		tasks.PlannedBackup: StopBackup.Request(t.Guest, console.BackupOrder{Host: t.Host}),
		tasks.Drill:         StopDrill.Request(t.Guest, console.StopDrillRequest{}),
		tasks.Export:        StopExport.Request(t.Guest, console.BackupOrder{}),
		tasks.ReplicaMove:   SetHosts.Request(t.Guest, console.SetHostsRequest{Hosts: move.Before}),
		tasks.Maintenance:   SetMaintenance.Request(t.Host, console.MaintenanceRequest{}),
		tasks.Window:        CancelMaintenance.Request(t.Host, console.CallOffMaintenanceRequest{}),
	}[t.Lane]
	return func() error {
		if t.Lane == tasks.ReplicaMove || t.Lane == tasks.Maintenance { // their runners don't learn who has cancelled them
			c.d.Operators().RecordAnyway(c.ctx, c.operator, t.Guest, c.what, map[string]any{"task": t.ID})
		}
		return c.delegate(c.r, cancel, c.envelope, nil)
	}, c.delegate(c.r, cancel, envelope{operator: c.operator, dryRun: true}, nil)
})
