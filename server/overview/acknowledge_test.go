package overview

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Who sees to what can wait until the morning is not the one who comes when it is urgent.
func TestAnAcknowledgementOfWhatCouldWait(t *testing.T) {
	alarm := alarms.New(alarms.Alarm{Code: alarms.GuestNotProtected, Guest: "ehr"})
	document := func(severity alarms.Severity) []docstore.Document {
		b, err := json.Marshal(ackDocument{Acknowledgement: alarms.Acknowledgement{By: "ann"}, Severity: severity})
		if err != nil {
			t.Fatal(err)
		}
		return []docstore.Document{{Kind: ackKind, Name: alarm.ID, Body: b}}
	}
	for _, c := range []struct {
		then, now alarms.Severity
		holds     bool
	}{
		{alarms.Warning, alarms.Warning, true}, {alarms.Warning, alarms.Critical, false}, {alarms.Critical, alarms.Critical, true},
		{alarms.Critical, alarms.Warning, true}, {"", alarms.Critical, true},
	} {
		alarm.Severity = c.now
		if got := applyAcks([]alarms.Alarm{alarm}, document(c.then))[0].Acknowledged; (got != nil) != c.holds {
			t.Errorf("acknowledged as %q, now %q: %+v", c.then, c.now, got)
		}
	}
}

// A guest that would end with its host raises a non-urgent alarm. Once a user has acknowledged that it needs no second
// host, the alarm does not return, even if the guest is stopped for a while. The acknowledgement ends with a second
// host, or with the guest.
func TestGuestsWithoutASecondHost(t *testing.T) {
	guest := func(hosts ...string) *raftstate.Assignment {
		return &raftstate.Assignment{Guest: "lab", Desired: raftstate.DesiredRunning, Spec: raftstate.Spec{Hosts: hosts}}
	}
	alone := func(a *raftstate.Assignment) []alarms.Alarm {
		all := alarmrules.Find(&clusterview.ClusterView{Guests: []clusterview.Guest{{Assignment: *a}}})
		return slices.DeleteFunc(all, func(a alarms.Alarm) bool { return a.Code != alarms.GuestSingleHost })
	}
	all := alone(guest("a"))
	if len(all) != 1 || all[0].Code != alarms.GuestSingleHost || all[0].Severity != alarms.Warning || !strings.Contains(all[0].Line(), "`pollux guest hosts lab a,NEW`") {
		t.Fatalf("%+v", all)
	}
	stopped := guest("b")
	stopped.Desired = raftstate.DesiredStopped
	for name, a := range map[string]*raftstate.Assignment{"with two": guest("a", "b"), "stopped": stopped} {
		if all := alone(a); len(all) != 0 {
			t.Errorf("%s: %+v", name, all)
		}
	}
	for name, c := range map[string]struct {
		guests []*raftstate.Assignment
		kept   bool
	}{"stopped": {[]*raftstate.Assignment{stopped}, true}, "with two hosts": {[]*raftstate.Assignment{guest("a", "b")}, false}, "deleted": {nil, false}} {
		over := exceptSingleHost([]string{"other", all[0].ID}, slices.Values(c.guests))
		if over[0] != "other" || (len(over) == 1) != c.kept {
			t.Errorf("%s: %v are over", name, over)
		}
	}
}
