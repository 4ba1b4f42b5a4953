package alarmrules

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A file system of 100 GiB has 5 that belong to the guests.
func TestSnapshotsFillAHost(t *testing.T) {
	for _, c := range []struct {
		free, taken uint64
		schedule    *snapshotplan.Status
		wantText    string
	}{
		{10, 20, nil, ""},
		{9, 20, nil, "snapshots use 20.0 GiB on a, where 9.0 GiB are left:"},
		{1, 0, nil, ""},
		{30, 20, &snapshotplan.Status{}, ""},
		{29, 20, &snapshotplan.Status{}, "the next scheduled ones need about 20.0 GiB"},
	} {
		all := []hostinfo.Snapshot{{Bytes: c.taken << 30, Planned: true}}
		hosts := map[string]peers.HostInfo{"a": {Snapshots: all, FileSystems: []hostinfo.FileSystem{{TotalBytes: 100 << 30, FreeBytes: c.free << 30}}}}
		g := clusterview.Guest{Assignment: raftstate.Assignment{Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a"}}, Snapshots: all, SnapshotSchedule: c.schedule}
		found := snapshotSpace(hosts, []clusterview.Guest{g})
		if (len(found) == 0) != (c.wantText == "") || len(found) > 0 && !strings.Contains(found[0].Line(), c.wantText) {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

func TestSharedBlocksNeedSpace(t *testing.T) {
	for free, alarms := range map[uint64]int{50: 0, 49: 1} {
		fs := hostinfo.FileSystem{TotalBytes: 100 << 30, FreeBytes: free << 30, SharedBytes: 40 << 30}
		found := snapshotSpace(map[string]peers.HostInfo{"a": {FileSystems: []hostinfo.FileSystem{fs}}}, nil)
		if len(found) != alarms || alarms > 0 && !strings.Contains(found[0].Line(), "need 40.0 GiB to overwrite") {
			t.Errorf("%d GiB free: %+v", free, found)
		}
	}
}
