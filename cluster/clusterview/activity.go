package clusterview

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
)

// work collects what `status` shows in progress.
type work []tasks.Task

// add returns the new task, which is valid until the next call.
func (w *work) add(lane tasks.Lane, what, guest, host string, id ...any) *tasks.Task {
	*w = append(*w, tasks.Task{ID: fmt.Sprint(id...), Lane: lane, What: what, Text: eventtext.Task(what, guest, host), Guest: guest, Host: host})
	return &(*w)[len(*w)-1]
}

// Activity returns the view's facts about tasks: everything except their event log records.
func (p *ClusterView) Activity() *tasks.Facts {
	f := &tasks.Facts{Now: p.Now, Members: map[string]tasks.Member{}, Guests: make(map[string]string, len(p.Guests))}
	w := (*work)(&f.Work)
	copied := map[[2]string]bool{} // guest and host for which a job reads the disks through its own backup
	for _, m := range p.Members {
		info, answers := p.Hosts[m.Name]
		if answers {
			f.Members[m.Name] = tasks.Member{Tasks: info.Tasks, At: time.Unix(0, info.Wall)}
		}
		for _, j := range info.DiskJobs {
			if !j.Done && j.Kind != hostinfo.JobBackup {
				t := w.add(tasks.Disks, j.Kind, j.Guest, m.Name, j.ID)
				if t.Detail, t.Percent = j.Step, tasks.Percent(j.Bytes, j.OfBytes); j.Final {
					t.Unstoppable = "its disks are complete and are being moved into place"
				}
				copied[[2]string{j.Guest, m.Name}], copied[[2]string{j.Of, m.Name}] = true, true
			}
		}
		if n := p.Unbegun(m.Name); n != nil && !n.Missed {
			t := w.add(tasks.Window, "plan maintenance", "", m.Name, n.Span())
			t.Text, t.By, t.Began, t.Detail = "maintenance of "+m.Name+" "+n.Span(), n.By, n.From, n.StartProblem(p.Now)
		}
	}
	running := map[string]int{}
	for i := range p.Guests {
		g := &p.Guests[i]
		if f.Guests[g.Guest] = g.Health.Detail; g.Runs() && !g.IsGone(g.Primary) && !health.IsDown(g.Health.State) {
			running[g.Primary.Host]++
		}
		w.addTransitions(g, p.Now)
		w.addJobs(g, copied)
	}
	for _, m := range p.Maintenance {
		if n := running[m.Name]; n > 0 {
			t := w.add(tasks.Maintenance, "maintenance of a host begins", "", m.Name, m.SinceUnix)
			t.By, t.Began, t.Detail = m.By, time.Unix(m.SinceUnix, 0), fmt.Sprintf("guests still running there: %d", n)
		}
	}
	return f
}

// addTransitions adds the changes of a guest's state, hosts and hardware.
func (w *work) addTransitions(g *Guest, now time.Time) {
	add := func(lane tasks.Lane, what string) *tasks.Task {
		t := w.add(lane, what, g.Guest, "", what, g.Term)
		t.Detail = g.Health.Detail
		return t
	}
	switch g.Health.State {
	case health.Starting:
		add(tasks.Power, "start")
	case health.Stopping:
		if g.Reboot {
			add(tasks.Power, "reboot")
		} else {
			add(tasks.Power, "stop")
		}
	case health.Suspending:
		add(tasks.Power, "suspend")
	case health.Switching:
		add(tasks.Move, "switchover")
	case health.Deciding:
		add(tasks.Failover, "takeover").Text = "decide which host runs " + g.Guest
	case health.Syncing:
		t := add(tasks.Copy, "protect")
		t.Host, t.Detail = g.Primary.Host, "its replica is synchronizing"
		if f := g.syncProgress(now); f != nil {
			t.Percent = tasks.Percent(int64(f.Done), int64(f.Total))
		}
	}
	if c := g.Health.Copy; c != nil && g.Mirrored {
		lane, what := tasks.Copy, "protect"
		if c.Switchover {
			lane, what = tasks.Move, "switchover"
		}
		t := add(lane, what)
		t.Detail, t.Percent = "copying its memory to "+g.Replica.Host, tasks.Percent(int64(c.Done), int64(c.Total))
	}
	if c := g.Health.DiskCopy; c != nil {
		t := add(tasks.Copy, "protect")
		t.Detail, t.Percent = "copying its disks to "+c.To.Host, tasks.Percent(c.Bytes, c.Of)
	}
	if n := len(g.Steps()); n > 0 {
		add(tasks.Plug, "set-hardware").Detail = fmt.Sprintf("devices left to add or remove: %d", n)
	}
	if m := g.Move; m != nil && m.GivenUp == "" {
		t := add(tasks.ReplicaMove, "set-hosts")
		if t.ID, t.Text, t.Detail = m.From+" "+m.To, "move the replica of "+g.Guest+" to "+m.To, m.Text(); m.Copy != nil {
			t.Percent = tasks.Percent(m.Copy.Bytes, m.Copy.Of)
		}
		if slices.Contains(m.Hosts, m.From) {
			t.Unstoppable = m.From + " is in maintenance; ending that cancels the move"
		}
	}
}

// addJobs adds a guest's backups, drill, export and dump.
func (w *work) addJobs(g *Guest, copied map[[2]string]bool) {
	if g.Backups != nil && g.Backups.Running != nil && g.Backups.Running.Planned {
		b := g.Backups.Running
		t := w.add(tasks.PlannedBackup, "backup", g.Guest, b.Host, g.Backups.Next.Unix())
		if t.Percent = tasks.Percent(b.Bytes, b.Of); b.Checking {
			t.Detail, t.Percent = "copied, verifying", nil
		}
		copied[[2]string{g.Guest, b.Host}] = true
	} else if i := slices.IndexFunc(g.DiskJobs, func(j hostinfo.DiskJob) bool { return j.Kind == hostinfo.JobBackup && !j.Done }); i >= 0 {
		j := g.DiskJobs[i]
		w.add(tasks.Backup, "backup", g.Guest, j.Host, j.ID).Percent = tasks.Percent(j.Bytes, j.OfBytes)
	}
	if d := g.Drill.Running(); d != nil {
		t := w.add(tasks.Drill, "drill", g.Guest, d.Host, d.ID)
		if t.Began, t.Detail = d.Began, string(d.State); d.State == drill.Copying {
			t.Percent = &d.CopiedPercent
		}
	}
	for _, p := range g.Processes {
		if p.Status == nil {
			continue
		}
		if b := p.Status.Backup; b != nil && !b.Done && !copied[[2]string{g.Guest, p.Host}] {
			w.add(tasks.Backup, "backup", g.Guest, p.Host, p.ProcessID, b.Turn).Percent = tasks.Percent(b.Bytes, b.Of)
		}
		if x := p.Status.Export; x != nil {
			w.add(tasks.Export, "export", g.Guest, p.Host, x.Since.UnixNano()).Began = x.Since
		}
		if d := p.Status.Dump; d != nil && !d.Done {
			w.add(tasks.Dump, "dump", g.Guest, p.Host, p.ProcessID, d.Turn)
		}
	}
}
