package alarmrules

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// backupHost is the alarm for a backup plan whose pinned host has no copy of the guest, and is not about to get one.
func backupHost(g *clusterview.Guest) []alarms.Alarm {
	if g.Backups == nil || g.Backups.Plan == nil || g.Backups.Plan.Host == "" {
		return nil
	}
	host, holders := g.Backups.Plan.Host, g.Spec.Hosts
	if g.Mode == raftstate.Protected && g.Move == nil {
		holders = []string{g.Primary.Host, g.Replica.Host}
	}
	if slices.Contains(holders, host) {
		return nil
	}
	text := fmt.Sprintf("the backup plan of guest %s is pinned to %s, which has no copy of the guest", g.Guest, host)
	remedy := "no backups are made until a copy returns there, or `pollux backup plan set` names another host"
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.BackupHost, Guest: g.Guest}, text, remedy)}
}
