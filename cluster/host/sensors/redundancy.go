package sensors

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Degraded returns the software RAID arrays and the bonds that have lost a member. sys is /sys.
func Degraded(sys fs.FS) (all []alarms.Fault) {
	text := func(name ...string) string {
		b, _ := fs.ReadFile(sys, path.Join(name...)) // a device may disappear at any time
		return strings.TrimSpace(string(b))
	}
	arrays, _ := fs.Glob(sys, "block/md*") // the pattern is valid
	for _, dir := range arrays {
		if missing := text(dir, "md/degraded"); missing != "" && missing != "0" {
			name, remedy := path.Base(dir), "replace the failed disk"
			if text(dir, "md/sync_action") == "recover" {
				remedy = "it is being rebuilt"
			}
			all = append(all, alarms.Fault{Code: alarms.RAIDDegraded, Subject: name,
				Text: fmt.Sprintf("RAID array %s is degraded, it lacks %s of %s disks: %s", name, missing, text(dir, "md/raid_disks"), remedy)})
		}
	}
	for bond := range strings.FieldsSeq(text("class/net/bonding_masters")) {
		members := strings.Fields(text("class/net", bond, "bonding/slaves"))
		down := slices.DeleteFunc(slices.Clone(members), func(nic string) bool { return text("class/net", nic, "bonding_slave/mii_status") == "up" })
		var why string
		switch {
		case len(down) > 0:
			why = "no link on " + strings.Join(down, ", ")
		case len(members) == 1: // a dead NIC leaves the bond
			why = members[0] + " is its only NIC"
		default:
			continue
		}
		all = append(all, alarms.Fault{Code: alarms.BondDegraded, Subject: bond, Text: fmt.Sprintf("bond %s is degraded: %s", bond, why)})
	}
	return all
}

// activeNICs maps each bond to its active member, by interface index.
type activeNICs map[int]int

// update reports whether a bond has another active NIC than at the last call. The kernel then announces only the host's
// own addresses, so switches would keep sending an idle guest's frames to the old port.
func (a *activeNICs) update(links links) (changed bool) {
	now := activeNICs{}
	for _, l := range links {
		if bond, ok := l.(*netlink.Bond); ok {
			now[bond.Index] = bond.ActiveSlave
		}
	}
	changed = *a != nil && !maps.Equal(*a, now)
	*a = now
	return changed
}
