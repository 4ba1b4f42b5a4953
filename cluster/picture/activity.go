package picture

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/drill"
	"github.com/pollux-ha/pollux/cluster/judge/health"
)

// Activity is what a picture knows of tasks: all but their records.
func (p *Picture) Activity() *activity.Facts {
	f := &activity.Facts{Now: p.Now, Members: map[string]activity.Member{}, Guests: make(map[string]activity.Guest, len(p.Guests)), Left: map[string]bool{}}
	copied := map[[2]string]bool{} // guests whose disks a job reads on a host, by a backup of its own
	for _, m := range p.Members {
		info, answers := p.Hosts[m.Name]
		if answers {
			f.Members[m.Name] = activity.Member{Orders: info.Orders, At: time.Unix(0, info.Wall)}
		}
		for _, j := range info.DiskJobs {
			if !j.Done && j.Kind != hostinfo.JobBackup {
				w := work(activity.Key{Lane: activity.Disks, Of: j.Guest}, j.Kind, m.Name, j.ID)
				w.Task.Detail, w.Task.Percent, w.Final = j.Step, activity.Share(j.Bytes, j.OfBytes), j.Final
				f.Work, copied[[2]string{j.Guest, m.Name}], copied[[2]string{j.Of, m.Name}] = append(f.Work, w), true, true
			}
		}
		if w := p.Unbegun(m.Name); w != nil && !w.Missed {
			f.Work = append(f.Work, activity.Work{Key: activity.Key{Lane: activity.Window, Of: m.Name}, Task: activity.Task{
				ID: w.Span(), What: "plan maintenance", Text: "maintenance of " + m.Name + " " + w.Span(), By: w.By, Host: m.Name, Began: w.From, Detail: w.Trouble(p.Now),
			}})
		}
	}
	running := map[string]int{}
	for i := range p.Guests {
		g := &p.Guests[i]
		is := activity.Guest{State: g.Health.State, Detail: g.Health.Detail}
		if g.Runs() && !g.IsGone(g.Primary) && !health.IsDown(is.State) {
			is.Primary = g.Primary.Host
		}
		f.Guests[g.Guest] = is
		running[is.Primary]++
		f.Work = append(append(f.Work, g.work(p.Now)...), g.processWork(copied)...)
	}
	for _, m := range p.Maintenance {
		if f.Left[m.Name] = running[m.Name] == 0; !f.Left[m.Name] {
			f.Work = append(f.Work, activity.Work{Key: activity.Key{Lane: activity.Maintenance, Of: m.Name}, Task: activity.Task{
				ID: fmt.Sprint(m.SinceUnix), What: "maintenance of a host begins", Text: "begin the maintenance of " + m.Name, By: m.By, Host: m.Name,
				Began: time.Unix(m.SinceUnix, 0), Detail: fmt.Sprintf("guests that still run there: %d", running[m.Name]),
			}})
		}
	}
	return f
}

func work(key activity.Key, what, host string, id any) activity.Work {
	return activity.Work{Key: key, Task: activity.Task{ID: fmt.Sprint(id), What: what, Text: activity.Describe(what, key.Of), Guest: key.Of, Host: host}}
}

// work is what the cluster knows to go on for a guest.
func (g *Guest) work(now time.Time) (all []activity.Work) {
	if g.Health.State == health.Syncing {
		w := work(activity.Key{Lane: activity.Copy, Of: g.Guest}, "protect", g.Primary.Host, g.Term)
		w.Task.Detail = "its copy is being filled"
		if f := g.filling(now); f != nil {
			w.Task.Percent = activity.Share(int64(f.Done), int64(f.Total))
		}
		all = append(all, w)
	}
	if g.Backups != nil && g.Backups.Running != nil && g.Backups.Running.Planned {
		b := g.Backups.Running
		w := work(activity.Key{Lane: activity.PlannedBackup, Of: g.Guest}, "backup", b.Host, g.Backups.Next.Unix())
		if w.Task.Percent = activity.Share(b.Bytes, b.Of); b.Checking {
			w.Task.Detail, w.Task.Percent = "copied, and being read back", nil
		}
		all = append(all, w)
	} else if i := slices.IndexFunc(g.DiskJobs, func(j hostinfo.DiskJob) bool { return j.Kind == hostinfo.JobBackup && !j.Done }); i >= 0 {
		j := g.DiskJobs[i]
		w := work(activity.BackupKey(g.Guest, j.Host, j.Directory), "backup", j.Host, j.ID)
		w.Task.Percent = activity.Share(j.Bytes, j.OfBytes)
		all = append(all, w)
	}
	if d := g.Drill.Running(); d != nil {
		w := work(activity.Key{Lane: activity.Drill, Of: g.Guest, Which: d.ID}, "drill", d.Host, d.ID)
		if w.Task.Began, w.Task.Detail = d.Began, string(d.State); d.State == drill.Copying {
			w.Task.Percent = &d.CopiedPercent
		}
		all = append(all, w)
	}
	return all
}

// processWork is what the guest's processes do beside running it.
func (g *Guest) processWork(copied map[[2]string]bool) (all []activity.Work) {
	for _, p := range g.Processes {
		if p.Status == nil {
			continue
		}
		planned := g.Backups != nil && g.Backups.Running != nil && g.Backups.Running.Planned && g.Backups.Running.Host == p.Host
		if b := p.Status.Backup; b != nil && !b.Done && !planned && !copied[[2]string{g.Guest, p.Host}] {
			w := work(activity.BackupKey(g.Guest, p.Host, b.Path), "backup", p.Host, fmt.Sprint(p.Party, b.Turn))
			w.Task.Percent = activity.Share(b.Bytes, b.Of)
			all = append(all, w)
		}
		if x := p.Status.Export; x != nil {
			w := work(activity.Key{Lane: activity.Export, Of: g.Guest}, "export", p.Host, x.Since.UnixNano())
			w.Task.Began = x.Since
			all = append(all, w)
		}
		if d := p.Status.Dump; d != nil && !d.Done {
			all = append(all, work(activity.Key{Lane: activity.Dump, Of: g.Guest}, "dump", p.Host, fmt.Sprint(p.Party, d.Turn)))
		}
	}
	return all
}
