package alarmrules

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
)

// A fencing problem that one member finds is an alarm on all members. A host that two members tried to power off is
// reported once.
func TestFencesOfAllMembers(t *testing.T) {
	failed := func(at int64) []hostinfo.FenceReport {
		return []hostinfo.FenceReport{{Host: "c", Stage: string(hostinfo.FenceFailed), Time: time.Unix(at, 0)}}
	}
	got := lines(fences(map[string]peers.HostInfo{
		"a": {Fencing: &hostinfo.Fencing{Reports: failed(1)}},
		"b": {Fencing: &hostinfo.Fencing{Reports: failed(2), Devices: []hostinfo.FenceDevice{{Host: "a", Error: "timeout"}, {Host: "c"}}}},
		"w": {Fencing: &hostinfo.Fencing{Watchdog: hostinfo.Watchdog{Error: "no such device"}}},
		"x": {}, // runs a version that does not report it
	}))
	want := []string{
		"the fence device of a is not responding to b: timeout; run `pollux fence test a` on b",
		"w can't use its watchdog: no such device",
		"fencing of c failed:  (until `pollux fence test c` succeeds on b)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}
