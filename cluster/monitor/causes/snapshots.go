package causes

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/judge/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/picture"
	"github.com/pollux-ha/pollux/internal/base/plain"
)

// missedSnapshot tells of a guest whose schedule does not bring what it should.
func missedSnapshot(g *picture.Guest) []alarms.Alarm {
	s := g.SnapshotSchedule
	if s == nil || !s.Missed {
		return nil
	}
	text := fmt.Sprintf("guest %s is missing scheduled snapshots", g.Guest)
	if !s.Last.IsZero() {
		text += ", and the last one is from " + s.Last.UTC().Format("2006-01-02 15:04 UTC")
	}
	if f := s.Failure; f != nil {
		text += fmt.Sprintf("; on %s: %s", f.Host, plain.Text(f.Error))
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.SnapshotMissed, Guest: g.Guest}, text,
		fmt.Sprintf("fix the cause; `pollux guest snapshot list %s` shows the next attempt", plain.Shell(g.Guest)))}
}

// snapshotRoom tells of hosts on which snapshots, with the next ones of the schedules, leave less than twice what belongs to the guests. That is before
// one is refused.
func snapshotRoom(hosts map[string]peers.HostInfo, guests []picture.Guest) (found []alarms.Alarm) {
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
		if len(h.FileSystems) == 0 {
			continue
		}
		state := h.FileSystems[0]
		if taken+next[name]+state.SharedBytes < hostinfo.LittleRoom { // so little is not what fills it
			continue
		}
		if state.FreeBytes >= next[name]+state.SharedBytes+2*hostinfo.Spared(state.TotalBytes) {
			continue
		}
		text := fmt.Sprintf("snapshots use %.1f GiB on %s, where %.1f GiB are left", float64(taken)/(1<<30), name, float64(state.FreeBytes)/(1<<30))
		if state.SharedBytes > taken {
			text = fmt.Sprintf("%.1f GiB are left on %s", float64(state.FreeBytes)/(1<<30), name)
		}
		if state.SharedBytes > 0 {
			text += fmt.Sprintf(", and guests need %.1f GiB to overwrite the blocks that they share with snapshots or clones", float64(state.SharedBytes)/(1<<30))
		}
		if next[name] > 0 {
			text += fmt.Sprintf(", and the next scheduled ones need about %.1f GiB", float64(next[name])/(1<<30))
		}
		found = append(found, raise(alarms.Alarm{Code: alarms.SnapshotsFill, Host: name}, text, "delete snapshots, shorten their retention, or enlarge the file system"))
	}
	return found
}

// lastPlanned is the room that the newest snapshot of a schedule takes.
func lastPlanned(all []hostinfo.Snapshot) uint64 {
	for _, n := range slices.Backward(all) {
		if n.Planned {
			return n.Bytes
		}
	}
	return 0
}
