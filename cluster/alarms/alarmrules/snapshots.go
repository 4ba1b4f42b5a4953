package alarmrules

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// missedSnapshot raises an alarm if a guest is missing scheduled snapshots.
func missedSnapshot(g *clusterview.Guest) []alarms.Alarm {
	s := g.SnapshotSchedule
	if s == nil || !s.Missed {
		return nil
	}
	text := fmt.Sprintf("guest %s is missing scheduled snapshots", g.Guest)
	if !s.Last.IsZero() {
		text += ", and the last one is from " + s.Last.UTC().Format("2006-01-02 15:04 UTC")
	}
	if f := s.Failure; f != nil {
		text += fmt.Sprintf("; on %s: %s", f.Host, textfmt.Text(f.Error))
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.SnapshotMissed, Guest: g.Guest}, text,
		fmt.Sprintf("fix the cause; `pollux guest snapshot list %s` shows the next attempt", textfmt.Shell(g.Guest)))}
}

// snapshotSpace raises an alarm for each file system on which the next scheduled snapshots would leave less than twice
// the guests' reserve, so that it comes before a snapshot is refused.
func snapshotSpace(hosts map[string]peers.HostInfo, guests []clusterview.Guest) (found []alarms.Alarm) {
	next := map[string]uint64{}
	for i := range guests {
		if g := &guests[i]; g.SnapshotSchedule != nil {
			for _, host := range snapshotplan.Sources(&g.Assignment) {
				next[host] += lastPlanned(g.Snapshots)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		h, taken := hosts[name], uint64(0)
		for _, n := range h.Snapshots {
			taken += n.Bytes
		}
		for i, f := range h.FileSystems {
			alarm, where, here := alarms.Alarm{Code: alarms.SnapshotSpaceLow, Host: name}, name, snapshotBytesOn(h, i, taken)
			coming := next[name]
			if i > 0 {
				alarm.Subject, where, coming = f.Path, name+" in "+f.Path, 0
			}
			if taken > 0 { // assume that new snapshots are distributed like the present ones
				coming = uint64(float64(next[name]) * float64(here) / float64(taken))
			}
			if text := snapshotSpaceWarning(f, where, here, coming); text != "" {
				found = append(found, raise(alarm, text, "delete snapshots, shorten their retention, or enlarge the file system"))
			}
		}
	}
	return found
}

// snapshotBytesOn returns how many of all snapshot bytes are on file system i of a host.
func snapshotBytesOn(h peers.HostInfo, i int, all uint64) (here uint64) {
	for _, s := range h.Storage {
		if slices.Contains(h.FileSystems[i].For, "storage "+s.Name) {
			here += s.SnapshotBytes
		} else if s.Name != raftstate.DefaultStorage {
			all -= min(all, s.SnapshotBytes)
		}
	}
	if i == 0 {
		return all
	}
	return here
}

func snapshotSpaceWarning(f hostinfo.FileSystem, where string, taken, next uint64) string {
	if taken+next+f.SharedBytes < hostinfo.CriticalFreeBytes { // too small to be what fills it
		return ""
	}
	if f.FreeBytes >= next+f.SharedBytes+2*space.Reserve(f.TotalBytes) {
		return ""
	}
	text := fmt.Sprintf("snapshots use %.1f GiB on %s, where %.1f GiB are left", float64(taken)/(1<<30), where, float64(f.FreeBytes)/(1<<30))
	if f.SharedBytes > taken {
		text = fmt.Sprintf("%.1f GiB are left on %s", float64(f.FreeBytes)/(1<<30), where)
	}
	if f.SharedBytes > 0 {
		text += fmt.Sprintf(", and guests need %.1f GiB to overwrite the blocks that they share with snapshots or clones", float64(f.SharedBytes)/(1<<30))
	}
	if next > 0 {
		text += fmt.Sprintf(", and the next scheduled ones need about %.1f GiB", float64(next)/(1<<30))
	}
	return text
}

// lastPlanned returns the size of the newest scheduled snapshot.
func lastPlanned(all []hostinfo.Snapshot) uint64 {
	for _, n := range slices.Backward(all) {
		if n.Planned {
			return n.Bytes
		}
	}
	return 0
}
