package alarmrules

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestAnOverdueDrillIsAnAlarm(t *testing.T) {
	due := time.Date(2026, 12, 20, 3, 30, 0, 0, time.UTC)
	s := &drill.Status{Record: drill.Record{Last: &drill.Result{Host: "b", Began: due, State: drill.Failed, Reason: "no answer"}}}
	found := func() []alarms.Alarm {
		all := Find(&clusterview.ClusterView{Guests: []clusterview.Guest{{Assignment: raftstate.Assignment{Guest: "ehr"}, Drill: s}}})
		return slices.DeleteFunc(all, func(a alarms.Alarm) bool { return a.Code != alarms.DrillOverdue })
	}
	if all := found(); len(all) != 0 {
		t.Errorf("a drill that no plan asks for: %+v", all)
	}
	s.Overdue = due
	if all := found(); len(all) != 1 || all[0].Guest != "ehr" || !strings.Contains(all[0].Text, "2026-12-20 03:30 UTC; the last one: failed on b: no answer") {
		t.Errorf("%+v", all)
	}
}
