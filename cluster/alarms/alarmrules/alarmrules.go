// Package alarmrules derives all current alarms from one member's cluster view, and links each to its cause. It is
// pure.
//
// Find is the entry point. hosts.go has the alarms about members, cluster.go the cluster-wide ones, guests.go those
// about guests, and because.go the rules for causes.
package alarmrules

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/maintenance"
)

// Find returns the alarms of a cluster view together with others, with Because set. alarms.Tracker sets their start times
// later.
func Find(f *clusterview.ClusterView, others ...alarms.Alarm) []alarms.Alarm {
	all := append(slices.Clone(others), Hosts(f.Hosts)...)
	all = append(all, voters(f.Members, f.Hosts)...)
	all = append(all, quorum(f.Self, f.Members, f.Quorum)...)
	all = append(all, quarantined(f.KeptOut)...)
	all = append(all, fences(f.Hosts)...)
	all = append(all, hostsInMaintenance(f.Maintenance)...)
	all = append(all, lateMaintenance(f)...)
	all = append(all, networks(f.Hosts)...)
	all = append(all, missingVLANs(f.Hosts)...)
	all = append(all, duplicateAddresses(f)...)
	all = append(all, certificates(f.Hosts, f.Certificate, f.Now)...)
	all = append(all, keys(f.Hosts, f.Members)...)
	all = append(all, links(f.Hosts)...)
	all = append(all, tokens(f.Users, f.Now)...)
	all = append(all, overdueReview(f.Review, f.Now)...)
	all = append(all, objectives(f.Coverage)...)
	all = append(all, sites(f.Sites)...)
	all = append(all, reserve(f.Forecast)...)
	all = append(all, snapshotSpace(f.Hosts, f.Guests)...)
	all = append(all, damagedPoints(f.DamagedPoints)...)
	all = append(all, unreadablePoints(f.UnreadablePoints)...)
	all = append(all, lostPoints(f.LostPoints)...)
	all = append(all, retentionChanges(f)...)
	explain := newExplainer(all, f.Hosts)
	for i := range all {
		all[i].Because = explain.alarm(&all[i])
	}
	away := func(host string) bool {
		return slices.ContainsFunc(f.Maintenance, func(m maintenance.Host) bool { return m.Name == host })
	}
	for i := range f.Guests {
		g := &f.Guests[i]
		for _, a := range guest(g, away) {
			a.Because = explain.reasons(g.Health.Reasons)
			all = append(all, a)
		}
		all = append(all, crashed(g)...)
		all = append(all, oneCopy(g)...)
		all = append(all, singleHost(&g.Assignment)...)
		all = append(all, degraded(g)...)
		all = append(all, halted(&g.Assignment)...)
		all = append(all, incompatibleHosts(g)...)
		all = append(all, disks(g)...)
		all = append(all, backupHost(g)...)
		all = append(all, backups(g)...)
		all = append(all, missedSnapshot(g)...)
		all = append(all, switchFrames(g)...)
		all = append(all, overdueDrill(g)...)
		for _, a := range nics(g, f.Hosts) {
			a.Because = explain.alarm(&a)
			all = append(all, a)
		}
	}
	return all
}

// raise sets an alarm's text and remedy, and completes it with alarms.New.
func raise(a alarms.Alarm, text, remedy string) alarms.Alarm {
	a.Text, a.Remedy = text, remedy
	return alarms.New(a)
}
