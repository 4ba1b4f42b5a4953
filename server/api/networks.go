package api

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing"
)

func (s *Server) networks(r *http.Request) (any, error) {
	v, err := s.viewFor(r)
	if err != nil {
		return nil, err
	}
	return networksOf(v.ClusterView), nil
}

func networksOf(p *clusterview.ClusterView) []console.Network {
	all, guests, hosts := []console.Network{}, map[string][]string{}, map[string][]string{}
	for i := range p.Guests {
		g := &p.Guests[i]
		for _, nic := range g.Spec.Nets {
			name := nic.Network()
			if guests[name] == nil {
				all = append(all, console.Network{Name: name, Bridge: nic.Bridge, VLAN: nic.VLAN})
			}
			guests[name], hosts[name] = append(guests[name], g.Guest), append(hosts[name], g.Spec.Hosts...)
		}
	}
	for i := range all {
		n := &all[i]
		n.Guests = sortedUnique(guests[n.Name])
		for _, host := range sortedUnique(hosts[n.Name]) {
			state, text := networkState(p.Hosts, host, n.Name)
			n.Hosts = append(n.Hosts, console.NetworkHost{Host: host, State: state, Text: text})
		}
	}
	slices.SortFunc(all, func(a, b console.Network) int { return cmp.Or(cmp.Compare(a.Bridge, b.Bridge), a.VLAN-b.VLAN) })
	return all
}

// networkState reports a failure in the cases that raise the alarms net-lost and vlan-missing.
func networkState(hosts map[string]peers.HostInfo, host, network string) (console.NetworkState, string) {
	info, responds := hosts[host]
	n := info.Networks[network]
	switch {
	case !responds:
		return console.NetworkUnverified, "the host is not responding"
	case n.State == fencing.Lost:
		return console.NetworkFailing, n.Bridge + ": " + n.Reason
	}
	state, text := console.NetworkUnverified, cmp.Or(n.Reason, "no test frames were exchanged with another host")
	for _, peer := range slices.Sorted(maps.Keys(hosts)) {
		r := n.Peers[peer]
		if theirs := hosts[peer].Networks[network].Peers[host].Reversed(); theirs.Fails() && (!r.Fails() || r == diagnosis.Separated) {
			r = theirs
		}
		switch r {
		case diagnosis.Separated, diagnosis.MissingHere:
			return console.NetworkFailing, r.Text(network, host, peer)
		case diagnosis.Reachable, diagnosis.MissingThere:
			state, text = console.NetworkReachable, n.Warning
		}
	}
	return state, text
}
