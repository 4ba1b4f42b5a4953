// Package departure determines which restore points and backup plans depend on a host that leaves the cluster or a
// guest. It does no I/O and has no clock.
package departure

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Losses describes the usable restore points that only host stores: one line for each snapshot, and one for each
// directory of other points. reported are the snapshots in the host's own report, which the catalog may not have yet.
func Losses(host string, catalog []restorepoint.Point, reported []hostinfo.Snapshot, isMember func(string) bool) (lines []string) {
	groups := map[string][]restorepoint.Point{}
	add := func(p restorepoint.Point) {
		if p.Reflink && strings.HasPrefix(p.Name, snapshotplan.NamePrefix) { // there may be hundreds
			key := fmt.Sprintf("guest %s: scheduled snapshots", p.Guest)
			groups[key] = append(slices.DeleteFunc(groups[key], func(q restorepoint.Point) bool { return q.Name == p.Name }), p)
			return
		}
		if p.Name != "" {
			groups[fmt.Sprintf("guest %s: %s %s", p.Guest, p.Kind, p.Name)] = []restorepoint.Point{p}
			return
		}
		key := fmt.Sprintf("guest %s: %s directory %s", p.Guest, p.Kind, textfmt.Text(p.Directory))
		groups[key] = append(groups[key], p)
	}
	for _, s := range reported {
		kind := restorepoint.Snapshot
		if s.Undo {
			kind = restorepoint.Undo
		}
		add(restorepoint.Point{Kind: kind, Guest: s.Guest, Name: s.Name, Reflink: s.Reflink, Capture: restorepoint.Capture{Time: s.Time}})
	}
	for _, p := range catalog {
		here := p.WithStatus(func(h string) bool { return h == host }).Status == restorepoint.Good
		if here && !slices.ContainsFunc(p.Hosts, func(h string) bool { return h != host && isMember(h) }) {
			add(p)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		points := groups[key]
		when := restorepoint.FormatTime(slices.MaxFunc(points, func(a, b restorepoint.Point) int { return a.Time.Compare(b.Time) }).Time)
		if len(points) > 1 {
			when = fmt.Sprintf("%d restore points up to %s", len(points), when)
		}
		lines = append(lines, fmt.Sprintf("%s (%s), stored only on %s", key, when, host))
	}
	return lines
}

// PlanStops is the warning for a backup plan whose pinned host loses its copy of the guest.
func PlanStops(guest, host string) string {
	return fmt.Sprintf("the backup plan of guest %s is pinned to %s, and makes no backups while %s has no copy of the guest; `pollux backup plan set` changes the plan", guest, host, host)
}
