package sensors

import (
	"slices"
	"testing"
	"testing/fstest"

	"github.com/vishvananda/netlink"
)

func TestDegraded(t *testing.T) {
	sys := fstest.MapFS{}
	if got := Degraded(sys); got != nil {
		t.Errorf("without arrays and bonds: %v", got)
	}
	for name, text := range map[string]string{
		"block/md0/md/degraded": "0", "block/md0/md/sync_action": "check",
		"block/md1/md/degraded": "1", "block/md1/md/raid_disks": "2",
		"block/md2/md/degraded": "2", "block/md2/md/raid_disks": "6", "block/md2/md/sync_action": "recover",
		"block/md3/md/level": "raid0",

		"class/net/bonding_masters":     "unused good cut single",
		"class/net/good/bonding/slaves": "a b", "class/net/a/bonding_slave/mii_status": "up", "class/net/b/bonding_slave/mii_status": "up",
		"class/net/cut/bonding/slaves": "c d", "class/net/c/bonding_slave/mii_status": "up", "class/net/d/bonding_slave/mii_status": "down",
		"class/net/single/bonding/slaves": "e", "class/net/e/bonding_slave/mii_status": "up",
	} {
		sys[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	var got []string
	for _, o := range Degraded(sys) {
		got = append(got, o.Code+": "+o.Text)
	}
	if !slices.Equal(got, []string{
		"raid-degraded: RAID array md1 is degraded, it lacks 1 of 2 disks: replace the failed disk",
		"raid-degraded: RAID array md2 is degraded, it lacks 2 of 6 disks: it is being rebuilt",
		"bond-degraded: bond cut is degraded: no link on d",
		"bond-degraded: bond single is degraded: e is its only NIC",
	}) {
		t.Errorf("%q", got)
	}
}

func TestBondFailoverIsNoticedOnce(t *testing.T) {
	var active activeNICs
	var got []bool
	for i, nic := range []int{2, 2, 3, 3} {
		tap := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Index: 10 + i}}
		got = append(got, active.update(links{tap, &netlink.Bond{LinkAttrs: netlink.LinkAttrs{Index: 4}, ActiveSlave: nic}}))
	}
	if !slices.Equal(got, []bool{false, false, true, false}) {
		t.Error(got)
	}
}
