package diagnosis

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

func TestFaultsAreReportedOnceAndStayForAWhile(t *testing.T) {
	var all Problems
	now := time.Hour
	slow := func(text string) alarms.Fault {
		return alarms.Fault{Code: alarms.DiskSlow, Subject: "log", Text: text}
	}
	lost := alarms.Fault{Code: alarms.LogLost, Subject: "log", Text: "not kept"} // another one about the same thing
	type faultList = []alarms.Fault
	for _, step := range []struct {
		after                 time.Duration
		seen, fresh, reported faultList
	}{
		{0, nil, nil, nil},
		{0, faultList{slow("1s")}, faultList{slow("1s")}, faultList{slow("1s")}},
		{problemRetention / 2, faultList{slow("2s"), lost}, faultList{lost}, faultList{slow("2s"), lost}},
		{problemRetention - 1, nil, nil, faultList{slow("2s"), lost}},
		{1, nil, nil, nil},
		{0, faultList{slow("1s")}, faultList{slow("1s")}, faultList{slow("1s")}},
	} {
		now += step.after
		if fresh := all.Update(now, step.seen); !slices.Equal(fresh, step.fresh) || !slices.Equal(all.List(), step.reported) {
			t.Errorf("%+v: new %q, reported %q", step, fresh, all.List())
		}
	}
}
