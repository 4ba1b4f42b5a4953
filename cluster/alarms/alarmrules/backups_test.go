package alarmrules

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestBackups(t *testing.T) {
	last := &backupplan.Backup{At: time.Date(2026, 12, 23, 1, 12, 0, 0, time.UTC)}
	for _, c := range []struct {
		status          backupplan.Status
		mode            raftstate.Mode
		codes, wantText string
	}{
		{backupplan.Status{Last: last}, raftstate.Solo, "", ""},
		{backupplan.Status{Failure: &backupplan.Failure{InRow: 1}}, raftstate.Solo, "", ""},
		{backupplan.Status{Failure: &backupplan.Failure{InRow: 2, Host: "a", Error: "no\nroom"}}, raftstate.Solo, alarms.BackupFailed, `2 times in a row, last on a: no\nroom`},
		{backupplan.Status{Overdue: true, Last: last}, raftstate.Solo, alarms.BackupOverdue, "2026-12-23 01:12 UTC: `pollux backup plan run g`"},
		{backupplan.Status{Overdue: true}, raftstate.Stopped, alarms.BackupOverdue, "no successful backup: `pollux backup plan run g` starts one"},
		{backupplan.Status{Overdue: true, Running: &backupplan.Running{Host: "b"}}, raftstate.Solo, alarms.BackupOverdue, "in progress on b"},
		{backupplan.Status{Overdue: true, Failure: &backupplan.Failure{InRow: 5}}, raftstate.Solo, alarms.BackupFailed + " " + alarms.BackupOverdue, ""},
		{backupplan.Status{Overdue: true, Waiting: "the guest is about to start"}, raftstate.Solo, alarms.BackupOverdue, "it waits, because the guest"},
		{backupplan.Status{Space: &backupplan.Space{FreeBytes: 1 << 30, TotalBytes: 2 << 30}}, raftstate.Solo, "", ""},
		{backupplan.Status{Space: &backupplan.Space{FreeBytes: 1 << 30, TotalBytes: 1 << 40, Low: true}}, raftstate.Solo, alarms.BackupSpace, "nearly full: /backup has 1"},
		{backupplan.Status{Undeleted: "read-only"}, raftstate.Solo, alarms.BackupUndeleted, "read-only"},
	} {
		c.status.Plan = &backupplan.Plan{Directory: "/backup"}
		found := backups(&clusterview.Guest{Assignment: raftstate.Assignment{Guest: "g", Mode: c.mode}, Backups: &c.status})
		var codes []string
		for i, a := range found {
			codes = append(codes, a.Code)
			if !strings.Contains(a.Line(), c.wantText) || i > 0 && a.Because != found[0].ID {
				t.Errorf("%+v, want %q", a, c.wantText)
			}
		}
		if strings.Join(codes, " ") != c.codes {
			t.Errorf("%+v: %v", c.status, codes)
		}
	}
}
