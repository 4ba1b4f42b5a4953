package sitesync

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// contact is what this host has learned from a site that it sends to, since the daemon started. Sites.mu guards it.
type contact struct {
	since     time.Time // Site.Since, which distinguishes sites of the same name
	began     time.Time
	asked     bool            // a heartbeat has been answered or has failed
	claim     *site.Claim     // of the last heartbeat; nil if that has failed
	unchecked map[string]bool // guests that booted without a reply, until that is in their records

	report      site.Report       // the last one
	unreachable string            // why the last heartbeat has failed
	errors      map[string]string // of this host's standby updates, by guest
}

// heard records the outcome of a heartbeat.
func (c *contact) heard(a Answer, err error) {
	if c.asked = true; err != nil {
		c.claim, c.unreachable = nil, textfmt.Short(err.Error(), maxErrorLength)
		return
	}
	for guest, state := range a.Report.Standby {
		// The report may predate this host's last update.
		if own := c.report.Standby[guest]; state.ID != "" && own.Cluster == state.Cluster && own.Time.After(state.Time) && time.Since(own.Time) < site.MinRPO {
			a.Report.Standby[guest] = own
		}
	}
	c.claim, c.unreachable, c.report = &a.Claim, "", a.Report
}

// committed records this host's update of a standby.
func (c *contact) committed(guest string, state site.Standby) {
	if delete(c.errors, guest); c.report.Standby != nil {
		c.report.Standby[guest] = state
	}
}

// reply returns what the last heartbeat says about a guest.
func (c *contact) reply(guest string, r site.Record) site.Reply {
	switch {
	case c.claim == nil:
		return site.NoReply
	case c.claim.Covers(guest, r):
		return site.HasTakenOver
	}
	return site.StandingBy
}

// withContact calls do with Sites.mu held.
func (s *Sites) withContact(t *site.Site, do func(*contact)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.contacts[t.Name]; c == nil || !c.since.Equal(t.Since) {
		s.contacts[t.Name] = &contact{since: t.Since, began: time.Now(), unchecked: map[string]bool{}, errors: map[string]string{}}
	}
	do(s.contacts[t.Name])
}

// covers reports whether a site could take over a guest: the guest is sent there, or was sent there earlier.
func (s *Sites) covers(t *site.Site, a *raftstate.Assignment) bool {
	if from, linked := s.opposite(t); linked && t.Retains() && from.TakenOver.IsZero() && a.Created > from.Version && s.record(t, a.Guest).Created == 0 {
		return false // it was created after the other guests had left
	}
	return t.To != nil && (s.sends(t, a) ||
		slices.ContainsFunc(append(a.FormerNames(), a.Guest), func(name string) bool { return s.record(t, name).Created == a.Created }))
}

// BootHold is called when this host is about to boot or resume a guest. It returns why the guest must wait, or "". It
// does not block.
func (s *Sites) BootHold(a raftstate.Assignment) string {
	var unreachable []site.Site
	for _, t := range s.all() {
		if !s.covers(&t, &a) {
			continue
		}
		var boot site.Boot
		r := s.record(&t, a.Guest)
		s.withContact(&t, func(c *contact) { boot = site.DecideBoot(r, c.reply(a.Guest, r), time.Since(c.began)) })
		if t.Paused && !r.TakenOver { // nothing is sent
			continue
		}
		if s.move(&t).BlocksBoots() && !a.Runs() {
			return moveReason(t.Name)
		}
		if why := boot.Reason(t.Name); why != "" {
			return why
		}
		if boot == site.BootUnchecked {
			unreachable = append(unreachable, t)
		}
	}
	for _, t := range unreachable {
		s.withContact(&t, func(c *contact) { c.unchecked[a.Guest] = true })
	}
	return ""
}

// Blocked returns why no host boots a guest after a recorded site failover, or "". Any member can answer.
func (s *Sites) Blocked(a raftstate.Assignment) string {
	for _, t := range s.all() {
		if s.covers(&t, &a) && s.record(&t, a.Guest).TakenOver {
			return site.BootBlocked.Reason(t.Name)
		}
		if s.covers(&t, &a) && s.move(&t).BlocksBoots() {
			return moveReason(t.Name)
		}
	}
	return ""
}

func moveReason(name string) string {
	return fmt.Sprintf("the guest is moving to the site %s: `pollux site list` shows the progress", name)
}

// CheckRename refuses to rename a guest that a site has taken over, because the record of that is kept by name. sent is
// true if any site could take it over.
func (s *Sites) CheckRename(a *raftstate.Assignment) (sent bool, err error) {
	if why := s.Blocked(*a); why != "" {
		return true, errdefs.Errorf("%s", why)
	}
	for _, t := range s.all() {
		if t.From != nil && t.From.Standby && t.Retains() && !s.record(&t, a.Guest).Taken.IsZero() {
			return true, errdefs.Errorf("the guest has come from the site %s, which knows it by this name: rename it after its move back, "+
				"or after `pollux site remove %s` if that site is gone", t.Name, textfmt.Shell(t.Name))
		}
	}
	return slices.ContainsFunc(s.all(), func(t site.Site) bool { return s.covers(&t, a) }), nil
}

// sentAs returns the guest whose copies a site keeps under a name. A renamed guest stands for its former name until the
// site has a copy under the new one, so that a site failover in between still includes it.
func (s *Sites) sentAs(t *site.Site, name string) (raftstate.Assignment, bool) {
	if a, renamed := s.deps.Node.RenamedGuest(s.record(t, name).Created); renamed {
		if now := s.record(t, a.Guest); now.Created != a.Created || now.Time.Before(s.record(t, name).Time) {
			return *a, true
		}
	}
	return s.deps.Node.Guest(name)
}
