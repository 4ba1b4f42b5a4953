package alarmrules

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// backups returns the alarms about a guest's backup plan.
func backups(g *clusterview.Guest) (found []alarms.Alarm) {
	b := g.Backups
	if b == nil || b.Plan == nil {
		return nil
	}
	cause := ""
	if b.Failing() {
		text := fmt.Sprintf("the scheduled backup of guest %s has failed %d times in a row, last on %s: %s", g.Guest, b.Failure.InRow, b.Failure.Host, textfmt.Text(b.Failure.Error))
		a := raise(alarms.Alarm{Code: alarms.BackupFailed, Guest: g.Guest}, text, fmt.Sprintf("fix the cause, then run `pollux backup plan run %s`", textfmt.Shell(g.Guest)))
		found, cause = append(found, a), a.ID
	}
	if b.Overdue {
		text := fmt.Sprintf("the backup of guest %s is overdue, and it has no successful backup", g.Guest)
		if b.Last != nil {
			text = fmt.Sprintf("the backup of guest %s is overdue, and its last successful backup is from %s", g.Guest, b.Last.At.UTC().Format("2006-01-02 15:04 UTC"))
		}
		remedy := fmt.Sprintf("`pollux backup plan run %s` starts one, or shows why it can't", textfmt.Shell(g.Guest))
		if b.Waiting != "" {
			remedy = "it waits, because " + textfmt.Text(b.Waiting)
		} else if b.Running != nil {
			remedy = fmt.Sprintf("one is in progress on %s: if `pollux backup list` shows no progress, check the file system of %s there", b.Running.Host, textfmt.Text(b.Plan.Directory))
		}
		found = append(found, raise(alarms.Alarm{Code: alarms.BackupOverdue, Guest: g.Guest, Since: b.Deadline, Because: cause}, text, remedy))
	}
	if s := b.Space; s != nil && s.Low {
		text := fmt.Sprintf("the backup target of guest %s is nearly full: %s has %s of %s free", g.Guest, textfmt.Text(b.Plan.Directory), admission.Size(uint64(s.FreeBytes)), admission.Size(uint64(s.TotalBytes)))
		found = append(found, raise(alarms.Alarm{Code: alarms.BackupSpace, Guest: g.Guest}, text, "add space or shorten the retention; the next backup checks again"))
	}
	if b.Undeleted != "" {
		text := fmt.Sprintf("guest %s has more backups than its retention allows: %s", g.Guest, textfmt.Text(b.Undeleted))
		found = append(found, raise(alarms.Alarm{Code: alarms.BackupUndeleted, Guest: g.Guest}, text, "fix the cause before the directory is full; deletion is retried after the next successful backup"))
	}
	return found
}

// damagedPoints raises one alarm for each guest with damaged restore points.
func damagedPoints(byGuest map[string][]restorepoint.Point) (found []alarms.Alarm) {
	for _, guest := range slices.Sorted(maps.Keys(byGuest)) {
		points := byGuest[guest]
		text := fmt.Sprintf("guest %s has damaged restore points (%d): %s", guest, len(points), textfmt.Text(points[0].Problem()))
		remedy := fmt.Sprintf("check the storage, make sure that `pollux guest restore-points %s` lists a newer good one, then delete the damaged ones", textfmt.Shell(guest))
		found = append(found, raise(alarms.Alarm{Code: alarms.RestorePointDamaged, Guest: guest}, text, remedy))
	}
	return found
}

// unreadablePoints raises one alarm for each guest with restore points that their storage does not deliver.
func unreadablePoints(byGuest map[string][]restorepoint.Point) (found []alarms.Alarm) {
	for _, guest := range slices.Sorted(maps.Keys(byGuest)) {
		points := byGuest[guest]
		text := fmt.Sprintf("guest %s has unreadable restore points (%d): %s", guest, len(points), textfmt.Text(points[0].Problem()))
		found = append(found, raise(alarms.Alarm{Code: alarms.RestorePointUnreadable, Guest: guest}, text, "check the storage or file server; the points are retried automatically"))
	}
	return found
}

// lostPoints raises one alarm for each guest whose restore points have disappeared.
func lostPoints(byGuest map[string][]restorepoint.Point) (found []alarms.Alarm) {
	for _, guest := range slices.Sorted(maps.Keys(byGuest)) {
		points := byGuest[guest]
		text := fmt.Sprintf("guest %s has missing restore points (%d): %s", guest, len(points), textfmt.Text(points[len(points)-1].Problem()))
		remedy := fmt.Sprintf("mount the storage or find out who removed the files; `pollux guest restore-points %s` lists what is left", textfmt.Shell(guest))
		found = append(found, raise(alarms.Alarm{Code: alarms.RestorePointMissing, Guest: guest}, text, remedy))
	}
	return found
}

// retentionChanges raises one alarm for each hold, and one for each recent reduction of a retention.
func retentionChanges(f *clusterview.ClusterView) (found []alarms.Alarm) {
	for _, h := range f.Holds {
		found = append(found, raise(alarms.Alarm{Code: alarms.RetentionHold, Guest: h.Guest, Since: h.Since}, h.Text(), "watch the free disk space: "+h.Remedy()))
	}
	for _, n := range f.RetentionNotices {
		a := alarms.Alarm{Code: alarms.RetentionReduced, Guest: n.Guest, Subject: strconv.FormatInt(n.At.UnixNano(), 36)}
		found = append(found, raise(a, textfmt.Text(n.Text), "if that was not intended, run `pollux backup hold --all` and check the event log"))
	}
	return found
}
