package peers

import (
	"context"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// WithSnapshots returns reports that have all snapshots of one guest. It asks the hosts that have omitted some
// (hostinfo.Snapshot.Older), and leaves out those that don't answer.
func (r *Reports) WithSnapshots(ctx context.Context, reports map[string]HostInfo, guest string) map[string]HostInfo {
	reports = maps.Clone(reports)
	for host, info := range reports {
		if !slices.ContainsFunc(info.Snapshots, func(n hostinfo.Snapshot) bool { return n.Guest == guest && n.Older > 0 }) {
			continue
		}
		if host == r.Name {
			info.Snapshots = r.Snapshots(guest)
		} else if answer, _, err := r.query(ctx, host, Query{SnapshotsOf: guest}, ResponseTimeout); err == nil {
			info.Snapshots = answer.Snapshots
		} else {
			delete(reports, host)
			continue
		}
		reports[host] = info
	}
	return reports
}
