package api

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/console"
)

// A fence agent's output may contain a password: only operators can read it, in the alarm and in the summary sentence.
func TestWhatAlarmsHide(t *testing.T) {
	all := found(alarms.FenceFailed, clusterview.ClusterView{Hosts: map[string]peers.HostInfo{
		"a": {Fencing: &console.Fencing{Reports: []hostinfo.FenceReport{{Host: "b", Stage: string(hostinfo.FenceFailed), Detail: "login admin:secret refused"}}}},
	}})
	for role, sees := range map[auth.Role]bool{auth.Viewer: false, auth.Auditor: false, auth.Operator: true} {
		r := new(http.Request).WithContext(credential{user: auth.User{Name: "x", Role: role}}.attach(t.Context()))
		got := visibleAlarms(r, all)
		line := alarmLines(got)[0]
		if strings.Contains(line, "secret") != sees || strings.Contains(got[0].Detail, "secret") != sees || strings.Contains(got[0].Text, "secret") {
			t.Errorf("a %s reads %q, and %+v", role, line, got[0])
		}
		if !strings.HasPrefix(line, "fencing of b failed: ") || !strings.HasSuffix(line, " (until `pollux fence test b` succeeds on a)") {
			t.Errorf("%q", line)
		}
	}
}

// found are the alarms of a code.
func found(code string, f clusterview.ClusterView) []alarms.Alarm {
	return slices.DeleteFunc(alarmrules.Find(&f), func(a alarms.Alarm) bool { return !strings.HasPrefix(a.Code, code) })
}
