package alarmrules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// addressUser is a connected NIC that has sent from an IP address.
type addressUser struct {
	guest string
	nic   raftstate.NetSpec
}

func addressUsers(guests []clusterview.Guest) map[string][]addressUser {
	users := map[string][]addressUser{}
	for i := range guests {
		g := &guests[i]
		for _, p := range g.Processes {
			if p.ProcessID != g.Primary || p.Status == nil || !g.Runs() {
				continue
			}
			for _, a := range p.Status.ValidAddresses(len(g.Spec.Nets)) {
				if nic := g.Spec.Nets[a.Card]; !nic.Pulled {
					users[a.Address] = append(users[a.Address], addressUser{g.Guest, nic})
				}
			}
		}
	}
	return users
}

// duplicateAddresses raises an alarm for each IP address that several guests use in one network.
func duplicateAddresses(f *clusterview.ClusterView) (all []alarms.Alarm) {
	bridges := peers.Bridges(f.Hosts)
	for address, users := range addressUsers(f.Guests) {
		var guests []string
		for _, u := range users {
			if slices.ContainsFunc(users, func(o addressUser) bool { return o.guest != u.guest && bridges.SameVLAN(u.nic, o.nic) }) {
				guests = append(guests, u.guest)
			}
		}
		if slices.Sort(guests); len(guests) > 0 {
			all = append(all, raise(alarms.Alarm{Code: alarms.DuplicateIP, Subject: address},
				fmt.Sprintf("the guests %s use the same IP address %s, so clients may reach either", strings.Join(slices.Compact(guests), ", "), address),
				"disconnect the wrong one with `pollux guest set NAME --cable 0=pulled`, and change its address"))
		}
	}
	return all
}
