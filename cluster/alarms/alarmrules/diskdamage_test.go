package alarmrules

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestDamageAlarmNamesDiskAndOffset(t *testing.T) {
	all := damagedDisks("ehr", "a", []ipc.DiskDamage{{}, {Offset: 512}, {Disk: 2, Offset: 4096, Kind: "conflict"}})
	if len(all) != 2 || !strings.Contains(all[1].Text, "offset 4096 of disk 2") {
		t.Errorf("%+v", all)
	}
}
