package web

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/server/api"
)

func hasPlan(g *console.Guest) bool       { return g.Backups != nil && g.Backups.Plan != nil }
func hasOwnPlan(g *console.Guest) bool    { return hasPlan(g) && g.Backups.Policy == "" }
func backupRunning(g *console.Guest) bool { return g.Backups != nil && g.Backups.Running != nil }

// planValue fills a field from the guest's plan, or from the defaults if it has none.
func planValue(field func(*console.BackupPlan) any) func(*console.Guest) string {
	return func(g *console.Guest) string {
		p := &console.BackupPlan{
			Zone: alert.LocalZone(), Keep: backupplan.DefaultKeep, OverdueAfterSeconds: int64(backupplan.DefaultOverdueAfter.Seconds()),
		}
		if hasPlan(g) {
			p = g.Backups.Plan
		}
		return fmt.Sprint(field(p))
	}
}

const readBack, notReadBack = "is read back", "is not read back"

var (
	setPlanAction = action[*console.Guest]{
		ID: "backup-plan", Group: schedulesGroup, Title: "Backup plan", call: bind(api.SetBackupPlan, planBody), warns: alwaysWarns[*console.Guest],
		Notice: "Backs up %[1]s at these times, on the replica's host if there is one. Backups beyond the retention are deleted. An overdue backup raises an alarm.",
		Fields: slices.Concat([]guestField{
			{Name: "when", Label: "Schedule", Help: "For example " + schedule.Forms, Must: true, Now: planValue(func(p *console.BackupPlan) any { return p.When })},
			{Name: "zone", Label: "Time zone", Help: "For example Europe/Berlin. Empty: UTC", Now: planValue(func(p *console.BackupPlan) any { return p.Zone })},
			{Name: "directory", Label: "Directory", Help: "Preferably a network share mounted on both hosts", Must: true, Now: planValue(func(p *console.BackupPlan) any { return p.Directory })},
			{Name: "host", Label: "Only on this host", Help: "Empty: both hosts have the directory", Now: planValue(func(p *console.BackupPlan) any { return p.Host })},
			{Name: "keep", Label: "Retention (number of backups)", Must: true, Now: planValue(func(p *console.BackupPlan) any { return p.Keep })},
		}, calendarFields(), []guestField{
			lockField(func(g *console.Guest) int64 {
				if !hasPlan(g) {
					return 0
				}
				return g.Backups.Plan.LockSeconds
			}),
			{Name: "full_every", Label: "Backups per chain", Zero: "only the first backup is a full one", Now: planValue(func(p *console.BackupPlan) any { return p.FullEvery })},
			{Name: "overdue", Field: "overdue_after_seconds", Label: "Overdue after (minutes)", Must: true, Now: planValue(func(p *console.BackupPlan) any {
				return strconv.FormatFloat(float64(p.OverdueAfterSeconds)/60, 'f', -1, 64)
			})},
			{Name: "check", Label: "Verify each backup", Choices: []string{notReadBack, readBack}, Now: planValue(func(p *console.BackupPlan) any {
				if p.Check {
					return readBack
				}
				return notReadBack
			})},
			{Name: "unencrypted", Label: "Unencrypted backups after encrypted ones", Choices: []string{"Refuse", "Allow"}, Now: planValue(func(p *console.BackupPlan) any {
				if p.AllowUnencrypted {
					return "Allow"
				}
				return "Refuse"
			})},
		}),
	}
	adoptAction = action[*console.Guest]{
		ID: "backup-adopt", Group: copiesGroup, Title: "Adopt held backups", applies: hasPlan, checked: true, preview: consequences, call: constant(api.AdoptBackups, console.BackupOrder{}),
		Notice: "Applies the current retention of %[1]s to the backups of its earlier plans and policies in the same directory.",
	}
	removePlanAction = action[*console.Guest]{
		ID: "no-backup-plan", Group: copiesGroup, Title: "Remove backup plan", applies: hasOwnPlan, checked: true, call: constant(api.RemoveBackupPlan, console.BackupOrder{}),
		Notice: "Stops scheduled backups of %[1]s and their overdue alarm. Existing backups are kept.",
	}
	runPlanAction = action[*console.Guest]{
		ID: "backup-run", requires: "a backup plan, a running or stopped guest, and no other backup", Group: copiesGroup, Title: "Back up now", checked: true, call: constant(api.RunBackupPlan, console.BackupOrder{}),
		Notice:  "Runs the backup plan of %[1]s now. The backup counts toward retention.",
		applies: func(g *console.Guest) bool { return (runs(g) || stopped(g)) && hasPlan(g) && !backupRunning(g) },
	}
	stopBackupAction = action[*console.Guest]{
		ID: "backup-stop", tab: backupsTab, Title: "Cancel backup", applies: backupRunning, checked: true, call: constant(api.StopBackup, console.BackupOrder{}),
		Notice: "Cancels the running backup of %[1]s. Earlier backups and the schedule are not affected.",
	}
)

func planBody(g *console.Guest, q *formValues) console.SetBackupPlanRequest {
	whole := func(name string, unit float64) int {
		n, err := parseNumber(q.Values, name, unit)
		if err != nil || n < 1 || n != math.Trunc(n) { // the API takes 0 for the default
			q.reject(name, "%q is not a positive integer", q.Get(name))
		}
		return int(n)
	}
	fullEvery := 0
	if text := q.text("full_every"); text != "" && text != "0" {
		fullEvery = whole("full_every", 1)
	}
	return console.SetBackupPlanRequest{AllowDeletion: q.Has("warned"), BackupPlan: console.BackupPlan{
		When: q.text("when"), Zone: q.text("zone"), Directory: q.text("directory"), Host: q.text("host"),
		Keep: whole("keep", 1), Calendar: calendarOf(q), FullEvery: fullEvery, OverdueAfterSeconds: int64(whole("overdue", 60)),
		Check: q.Get("check") == readBack, NoFreeze: hasPlan(g) && g.Backups.Plan.NoFreeze,
		LockSeconds: lockOf(q), AllowUnencrypted: q.Get("unencrypted") == "Allow",
	}}
}

func calendarFields() (fields []guestField) {
	for i, r := range new(backupplan.Calendar).Rules() {
		fields = append(fields, guestField{
			Name: "keep_" + r.Name, Label: fmt.Sprintf("Also keep %s backups (%s)", r.Name, r.Unit), Zero: "none",
			Now: planValue(func(p *console.BackupPlan) any { return *p.Rules()[i].Count }),
		})
	}
	return fields
}

func calendarOf(q *formValues) (c backupplan.Calendar) {
	for _, r := range c.Rules() {
		*r.Count = optionalCount(q, "keep_"+r.Name)
	}
	return c
}

func optionalCount(q *formValues, name string) int {
	n, err := strconv.Atoi(cmp.Or(q.text(name), "0"))
	if err != nil {
		q.reject(name, "%q is not an integer", q.Get(name))
	}
	return n
}
