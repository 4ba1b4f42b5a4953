package tasks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

var noon = time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)

// records reads events about the guest g, a second apart: the member, the kind, and the detail as key=value.
func records(lines []string) (all []Record) {
	for i, line := range lines {
		tokens := strings.Fields(line)
		e := audit.Event{Seq: uint64(i + 1), Time: noon.Add(time.Duration(i) * time.Second), Host: tokens[0], Guest: "g", Actor: "user:ada", Detail: map[string]any{}}
		if e.Kind = map[string]audit.Kind{"order": audit.Operator, "outcome": audit.OrderOutcome}[tokens[1]]; e.Kind == "" {
			e.Kind = audit.Kind(tokens[1])
		}
		for _, w := range tokens[2:] {
			key, value, _ := strings.Cut(strings.Replace(w, "#", "order_id=", 1), "=")
			e.Detail[key] = value
		}
		if r, is := Read(e); is {
			all = append(all, r)
		}
	}
	return all
}

func TestList(t *testing.T) {
	given := func(operation, outcome string, more ...string) []string {
		return append([]string{"w order " + operation, "w outcome outcome=" + outcome + " " + operation}, more...)
	}
	const restore, backup = "#1 what=restore host=a", "#1 what=backup host=b path=/srv"
	working := func(lane Lane, host, final string) func(*Facts) {
		return func(f *Facts) {
			f.Work = []Task{{Lane: lane, Guest: "g", Unstoppable: final, What: "unordered", Host: host, Percent: Percent(1, 4)}}
		}
	}
	reports := func(member string, task hostinfo.Task, more ...func(*Facts)) func(*Facts) {
		return func(f *Facts) {
			task.Guest = "g"
			f.Members[member] = Member{Tasks: []hostinfo.Task{task}, At: f.Now}
			for _, change := range more {
				change(f)
			}
		}
	}
	for _, c := range []struct {
		name   string
		events []string
		facts  func(*Facts)
		want   string // of each task its what and its state, and a part of the rest
	}{
		{"under way", []string{"w order #1 what=stop"}, reports("w", hostinfo.Task{ID: "1"}), "stop running can't"},
		{"its member is silent", []string{"w order #1 what=stop"}, func(f *Facts) { delete(f.Members, "w") }, "stop unknown"},
		{"its member has started anew", []string{"w order #1 what=stop"}, nil, "stop unknown"},
		{"its member last reported before it", []string{"w order #1 what=stop"}, func(f *Facts) { f.Members["w"] = Member{At: noon.Add(-time.Second)} }, "stop running can't"},
		{"known only to whom it was passed on", []string{"a order #1 what=stop member=w"}, func(f *Facts) { delete(f.Members, "w") }, "stop unknown"},
		{"recorded by three, whose clocks differ", append([]string{"a order #1 what=change member=w"}, given("#1 what=delete", "done", "b order #1 what=delete member=w")...), nil, "delete done"},
		{"refused at once", []string{"w outcome what=delete outcome=refused"}, nil, "delete refused"},
		{"a step of a guest's process", []string{"a order what=stop"}, nil, ""},

		{"not waited for", given("#1 what=start", "begun"), reports("w", hostinfo.Task{ID: "1", Lane: "power"}), "start running can't"},
		{"and only status shows it", given("#1 what=start", "begun"), working(Power, "", ""), "start running 25% can't"},
		{"and reached", given("#1 what=start", "begun"), reports("w", hostinfo.Task{ID: "1", Lane: "power", Outcome: "done"}), "start done"},
		{"and nothing tracks it", given("#1 what=start", "begun"), nil, "start begun"},
		{"and long over", given("#1 what=start", "begun", "w task-end task=1 outcome=done"), nil, "start done"},
		{"and taken back", given("#1 what=start", "begun", given("#2 what=stop", "done")...), working(Power, "", ""), "unordered running 25% can't, stop done, start begun"},
		{"it took longer than the wait", given("#1 what=stop", "unknown", "w task-end task=1 outcome=done"), nil, "stop done"},

		{"long work", given(restore, "done"), reports("a", hostinfo.Task{ID: "1", Lane: "disks"}, working(Disks, "a", "")), "restore running 25% administrator"},
		{"on 0.3.0", given(restore, "done"), working(Disks, "a", ""), "restore running 25% administrator"},
		{"too late to stop", given(restore, "done"), reports("a", hostinfo.Task{ID: "1", Lane: "disks"}, working(Disks, "a", "final")), "restore running 25% can't"},
		{"it fails, and the report is stale", given(restore, "done", "a task-end task=1 outcome=failed"), reports("a", hostinfo.Task{ID: "1", Lane: "disks"}), "restore failed"},
		{"it ends before its operation", []string{"w order " + restore, "a task-end task=1 outcome=failed", "w outcome outcome=done " + restore}, nil, "restore failed"},
		{"it is cancelled", given(restore, "done", given("#2 what=cancel-disk-job", "done", "a task-end task=1 outcome=stopped")...), nil, "cancel-disk-job done, restore stopped"},
		{"a move is cancelled during the wait", given("#1 what=set-hosts", "failed", given("#2 what=stop-task task=1", "done")...), nil, "stop-task done, set-hosts stopped"},
		{"its host is silent", given(restore, "done"), func(f *Facts) { delete(f.Members, "a") }, "restore unknown"},
		{"a later snapshot is not its end", given("#1 what=snapshot host=a", "done", "a task-end task=2 what=snapshot outcome=done"), nil, "snapshot done, snapshot unknown"},
		{"not seen yet", given(backup, "done"), func(f *Facts) { f.Now = noon.Add(2 * time.Second) }, "backup running operator"},
		{"its daemon was killed", given(backup, "done"), nil, "backup unknown"},
		{"a second one fails", given(backup, "done", given("#2 what=backup host=b path=/srv", "failed")...), working(Backup, "b", ""), "backup running 25% operator, backup failed"},
		{"the document store's last entry from a dead host", given("#1 what=drill host=c id=x", "done"), working(Drill, "c", ""), "drill unknown"},

		{"no operation for it", nil, working(Copy, "a", ""), "unordered running 25% can't"},
		{"by a plan", nil, reports("b", hostinfo.Task{ID: "p", What: "backup", Lane: "planned-backup"}, working(PlannedBackup, "b", "")), "backup running 25% operator"},
		{"which has failed", []string{"b task-end task=p what=backup outcome=failed"}, nil, "backup failed"},
	} {
		f := &Facts{Now: noon.Add(time.Hour), Records: records(c.events), Members: map[string]Member{}}
		for _, name := range []string{"a", "b", "w"} {
			f.Members[name] = Member{At: f.Now}
		}
		if c.facts != nil {
			c.facts(f)
		}
		var got []string
		for _, task := range List(f) {
			line := task.What + " " + string(task.State)
			if task.Percent != nil {
				line += fmt.Sprintf(" %d%%", *task.Percent)
			}
			if task.Stop != nil {
				line += " " + string(task.Stop.Role)
			}
			if task.Unstoppable != "" {
				line += " can't"
			}
			got = append(got, line)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
