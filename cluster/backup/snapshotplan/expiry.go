package snapshotplan

import (
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// Expires returns when a snapshot expires. A longer retention covers existing snapshots, and a shorter one does not.
func (s State) Expires(n hostinfo.Snapshot) time.Time {
	if n.Planned && s.Plan != nil && n.Time.Add(s.Plan.Keep()).After(n.Expires) {
		return n.Time.Add(s.Plan.Keep())
	}
	return n.Expires
}

// Expired selects the snapshots that the retention no longer needs. points are the guest's, sorted.
//
// A scheduled snapshot must also have been followed by as many as the schedule takes within its retention, so it does
// not age while the guest is stopped or snapshots fail.
func (s State) Expired(snapshots []hostinfo.Snapshot, points []restorepoint.Point, running bool, now time.Time) (expired []hostinfo.Snapshot) {
	recent := s.recent(points, now)
	for _, n := range snapshots {
		switch {
		case n.Expires.IsZero() || !now.After(s.Expires(n)), n.Planned && !running:
		case !n.Planned || s.Plan == nil, !recent[n.Name] && !s.Protects(n) && restorepoint.Superseded(points, n.Host, n.Name):
			expired = append(expired, n)
		}
	}
	return expired
}

// recent returns the names of the newest scheduled snapshots, one for each scheduled time within the retention.
func (s State) recent(points []restorepoint.Point, now time.Time) map[string]bool {
	if s.Plan == nil {
		return nil
	}
	times, _ := schedule.Parse(s.Plan.When, s.Plan.Zone) // Read has checked it
	names, at := map[string]bool{}, now.Add(-s.Plan.Keep())
	for _, p := range slices.Backward(points) {
		if !strings.HasPrefix(p.Name, NamePrefix) {
			continue
		}
		if at = times.Next(at); at.After(now) {
			break
		}
		names[p.Name] = true
	}
	return names
}
