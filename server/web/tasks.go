package web

import (
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// runningShown is how many running tasks each page names.
const runningShown = 2

// task is a task prepared for display.
type task struct {
	console.Task
	MayStop bool // the user may stop it
}

// Tone returns the severity of its state.
func (t task) Tone() tone {
	switch t.State {
	case tasks.Done:
		return toneOK
	case tasks.Failed:
		return toneCritical
	case tasks.Refused, tasks.Unknown:
		return toneWarning
	}
	return toneNeutral
}

// Word returns its state.
func (t task) Word() string { return string(t.State) }

// Title returns its description, capitalized.
func (t task) Title() string {
	if t.Text == "" {
		return ""
	}
	return strings.ToUpper(t.Text[:1]) + t.Text[1:] // the first word is ours, never a name
}

// runningTasks is the summary of running tasks on each page.
type runningTasks struct {
	Tasks []task
	More  int
}

// runningTasks returns that summary, which is empty on an error.
func (v *pageRequest) runningTasks() (g runningTasks) {
	if v.who.Role == string(auth.Viewer) { // viewers may not read the event log
		return g
	}
	all, _ := cachedHistory[console.Tasks](v, "/tasks?open=1&limit=10000")
	for _, t := range all.Tasks {
		switch {
		case t.State != tasks.Running:
		case len(g.Tasks) < runningShown:
			g.Tasks = append(g.Tasks, task{Task: t})
		default:
			g.More++
		}
	}
	return g
}

func viewTasks(v *pageRequest) (*view, error) {
	all, err := cachedGet[console.Tasks](v, "/tasks?limit=200")
	if err != nil {
		return nil, err
	}
	b := struct {
		Open, Over []task
		More       int
	}{More: all.More}
	running := 0
	for _, t := range all.Tasks {
		running += b2i(t.State == tasks.Running)
		if t.Open() {
			b.Open = append(b.Open, task{t, t.Stop != nil && v.who.can(api.StopTask) && (t.Stop.Role == auth.Operator || string(t.Stop.Role) == v.who.Role)})
		} else {
			b.Over = append(b.Over, task{Task: t})
		}
	}
	o := &view{Heading: "No tasks are running", Lead: strings.Join(all.Warnings, "; "), Tone: toneNeutral, Body: b}
	switch {
	case running == len(all.Tasks) && all.More > 0:
		o.Heading = "At least " + count(running, "task is running", "tasks are running")
	case running > 0:
		o.Heading = count(running, "task is running", "tasks are running")
	}
	return o, nil
}

// viewStopTask asks for confirmation before a task is stopped.
func viewStopTask(v *pageRequest) (*view, error) {
	var all console.Tasks
	if err := v.get("/tasks?open=1&limit=10000", &all); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all.Tasks, func(t console.Task) bool { return t.ID == v.PathValue("id") && t.Stop != nil })
	if i < 0 {
		return nil, console.Errorf(console.CodeRefused, "The task has finished or can no longer be stopped.")
	}
	t := all.Tasks[i]
	return &view{Heading: "Stop this task: " + t.Text + "?", Lead: t.Stop.Effect + ".", Tone: toneWarning, Body: offer{Title: "Stop task", Page: "/tasks"}}, nil
}

func stopTask(v *pageRequest, _ url.Values) (string, *view, error) {
	return "/tasks", nil, v.run(api.StopTask.Request(v.PathValue("id"), console.StopTaskRequest{}), nil)
}
