package sitesync

import (
	"cmp"
	"context"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// noteFailedOver adds a guest that has been restored here to the incident of a site failover.
func (s *Sites) noteFailedOver(t *site.Site, guest string, a site.Arriving) {
	d := incident.Detail{Mark: incident.MarkSiteFailover, Site: t.Name, SiteFailover: t.TakenOver, LostSince: a.LostSince}
	if a.Starts {
		d.DownSince = a.DownSince
	}
	s.deps.Records.Note(audit.Incident, guest, 0, d.Map())
}

// endOutages records the end of a site failover for each guest that has started, or is no longer meant to. The events
// come first, because a proposal may be committed although it has timed out. An incident ignores repeated ones.
func (s *Sites) endOutages(ctx context.Context, t *site.Site) {
	var ended []string
	now := time.Now().UTC()
	for _, guest := range s.recorded(t) {
		r := s.record(t, guest)
		if r.Outage == nil || !r.Outage.Until.IsZero() {
			continue
		}
		if a, _ := s.deps.Node.Guest(guest); a.Runs() || a.Desired != raftstate.DesiredRunning {
			d := incident.Detail{Mark: incident.MarkSiteStarted, Site: t.Name, SiteFailover: cmp.Or(r.Taken, t.TakenOver), Decided: now, To: a.Primary.Host}
			s.deps.Records.Note(audit.Incident, guest, a.PrimaryTerm, d.Map())
			ended = append(ended, guest)
		}
	}
	for _, guest := range ended {
		record := func(r *site.Record) {
			if r.Outage != nil {
				r.Outage = &site.Outage{Since: r.Outage.Since, Until: now}
			}
		}
		for s.update(ctx, t, guest, record) != nil {
			if !throttle.Sleep(ctx, pollInterval) {
				return
			}
		}
	}
}

// Outage returns the period in which a guest was down because of its last site failover, once that has ended.
func (s *Sites) Outage(guest string) (from string, since, until time.Time) {
	for _, t := range s.all() {
		if o := s.record(&t, guest).Outage; o != nil && o.Until.After(until) {
			from, since, until = t.Name, o.Since, o.Until
		}
	}
	return from, since, until
}

// noteTakenOver records at the first site that a guest has failed over to another one, unless that is a planned move.
func (l *client) noteTakenOver(guest string, r site.Record, a Answer) {
	if l.move(l.to).BlocksBoots() {
		return
	}
	d := incident.Detail{Mark: incident.MarkSiteTakenOver, Site: l.to.Name, SiteFailover: cmp.Or(a.Holds[guest], a.TakenOverAt), LostSince: a.LostSince[guest]}
	if state, _ := l.standbyOf(l.to, guest); d.LostSince.IsZero() && state.Time.After(r.Time) {
		d.LostSince = state.Time
	}
	d.LostSince = cmp.Or(d.LostSince, r.Time)
	l.deps.Records.Note(audit.Incident, guest, 0, d.Map())
}

// lostSince returns the times of the copies from which a site's guests have failed over.
func (s *Sites) lostSince(t *site.Site) map[string]time.Time {
	all := map[string]time.Time{}
	for _, guest := range s.recorded(t) {
		if r := s.record(t, guest); r.Arriving != nil {
			all[guest] = r.Arriving.LostSince
		} else if !r.Taken.IsZero() {
			all[guest] = r.LostSince
		}
	}
	return all
}
