package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// ReportCall asks a host for the site.Report of a site. The receiving host has it, and the sender's hosts get it with
// their heartbeats.
const ReportCall = "site-report"

// reportInterval is how often a report is fetched while standbys change.
const reportInterval = 3 * time.Second

func (s *Sites) receivesHere(t *site.Site) bool {
	return t.From != nil && t.From.Host == s.deps.Config.Name
}

func (s *Sites) knowsReport(t *site.Site) bool {
	return s.receivesHere(t) || t.To != nil && s.deps.Identity.Role() == pki.RoleHost
}

// report returns what this member knows of a site beyond its records. It does no I/O.
func (s *Sites) report(t *site.Site) (r site.Report) {
	if s.receivesHere(t) {
		return s.ownReport(t)
	}
	var errs map[string]string
	var unreachable string
	s.withContact(t, func(c *contact) {
		r, errs, unreachable = c.report, maps.Clone(c.errors), c.unreachable
		r.Standby = maps.Clone(r.Standby)
	})
	if t.To == nil || !s.knowsReport(t) {
		return r
	}
	kept := r.Standby != nil
	r.Confirmed = map[string]time.Time{}
	for _, guest := range s.guests(t) {
		if s.copyIsCurrent(t, guest) {
			r.Confirmed[guest] = time.Now()
		}
		rpo := t.To.RPO(guest)
		if !kept && rpo == 0 || t.Paused {
			continue
		}
		state := r.Standby[guest]
		if state.RPOSeconds, state.Error = int64(rpo.Seconds()), cmp.Or(unreachable, errs[guest], state.Error); !kept {
			state.Error = cmp.Or(state.Error, "the other site has not reported any standby disks")
		}
		if a, exists := s.deps.Node.Guest(guest); exists && state.Unchanged(&a, s.deps.Cluster) {
			state.Time = time.Now().UTC()
		}
		if r.Standby == nil {
			r.Standby = map[string]site.Standby{}
		}
		r.Standby[guest] = state
	}
	return r
}

// standbyOf returns what the sender has last heard of a guest's standby. kept is false if the site has none.
func (s *Sites) standbyOf(t *site.Site, guest string) (state site.Standby, kept bool) {
	s.withContact(t, func(c *contact) {
		state, kept = c.report.Standby[guest], c.report.Standby != nil && c.unreachable == ""
		state.Error = cmp.Or(c.errors[guest], state.Error)
	})
	return state, kept
}

// copyIsCurrent reports whether a guest has not run since the backup that the site has.
func (s *Sites) copyIsCurrent(t *site.Site, guest string) bool {
	a, exists := s.deps.Node.Guest(guest)
	if !exists {
		return false
	}
	state, r := s.deps.Backups.State(&a), s.record(t, guest)
	return state.Unchanged() && r.Error == "" && r.Done.Equal(state.Planned.At)
}

func (s *Sites) ownReport(t *site.Site) site.Report {
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := site.Report{Confirmed: maps.Clone(d.confirmed), Failover: slices.Clone(s.failovers[t.Name])}
	if t.From.Standby {
		r.Standby = map[string]site.Standby{}
		for guest, st := range d.standbys {
			r.Standby[guest] = st.Standby
		}
	}
	return r
}

// AnswerReport answers ReportCall.
func (s *Sites) AnswerReport(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var name string
	if err := json.Unmarshal(body, &name); err != nil {
		return nil, err
	}
	t, err := s.Find(name)
	if err == nil && !s.knowsReport(&t) {
		err = errors.New("this member has no contact with the site")
	}
	return s.report(&t), err
}

// FollowReports fetches the reports that this member does not get itself, until ctx ends.
func (s *Sites) FollowReports(ctx context.Context) {
	for throttle.Sleep(ctx, reportInterval) {
		for _, t := range s.all() {
			for _, m := range s.deps.Node.Members() {
				if s.knowsReport(&t) || m.Role != pki.RoleHost || !s.alive(m.Name) || t.From != nil && t.From.Host != m.Name {
					continue
				}
				ask, cancel := context.WithTimeout(ctx, reportInterval)
				var r site.Report
				err := s.deps.Peers.Ask(ask, m.Name, ReportCall, t.Name, &r)
				if cancel(); err == nil {
					s.withContact(&t, func(c *contact) { c.report = r })
					break
				}
			}
		}
	}
}
