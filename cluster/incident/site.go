package incident

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const siteTimeLayout = time.DateTime + " UTC"

// siteIncidents returns an incident for each site failover, to this cluster or from it.
func (x *index) siteIncidents() (all []Incident) {
	byID, seen := map[string]int{}, map[[2]string]bool{}
	for _, r := range x.sites {
		id := fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%s %s %d", r.Mark, r.Site, r.SiteFailover.UnixNano())))
		if seen[[2]string{id, r.Guest}] { // each host of the first site may record it
			continue
		}
		if _, exists := byID[id]; !exists {
			byID[id], all = len(all), append(all, newSiteIncident(id, r))
		}
		seen[[2]string{id, r.Guest}] = true
		x.addSiteEffect(&all[byID[id]], r)
	}
	for n := range all {
		i := &all[n]
		i.Impact, i.Loss = i.impact(), i.loss()
		x.addAcknowledgements(i, i.ID)
		slices.Sort(i.Pending)
		slices.SortStableFunc(i.Timeline, func(a, b Step) int { return a.At.Compare(b.At) })
	}
	return all
}

func newSiteIncident(id string, r *Record) Incident {
	i := Incident{ID: id, At: cmp.Or(r.SiteFailover, r.At()).UTC(), Host: r.event.Host, Cause: SiteLost}
	if r.Mark == MarkSiteTakenOver {
		i.Title = "Site " + r.Site + " took over this site's guests"
		i.Explanation = "An administrator at " + r.Site + " declared this site lost."
		i.Action = "To bring the guests back, run `pollux site move` at " + r.Site + "."
	} else {
		i.Title = "Site " + r.Site + " failed over to this site"
		i.Explanation = "An administrator declared the site " + r.Site + " lost, and took over its guests."
		i.Action = "Check the guests' data. When " + r.Site + " is back, `pollux site move` returns them."
	}
	i.Timeline = []Step{{i.At, "An administrator began the site failover"}}
	return i
}

func (x *index) addSiteEffect(i *Incident, r *Record) {
	e := Effect{Guest: r.Guest, Outcome: FailedOver, At: r.At(), Host: r.event.Host, Cause: SiteLost, Count: 1, LostSince: r.LostSince, LossPossible: !r.LostSince.IsZero()}
	if r.Mark == MarkSiteTakenOver {
		e.Outcome = TakenOver
	}
	if !r.DownSince.IsZero() {
		started := x.by[key{MarkSiteStarted, r.Guest, 0}]
		if n := slices.IndexFunc(started, func(s *Record) bool { return s.Site == r.Site && s.SiteFailover.Equal(r.SiteFailover) }); n < 0 {
			e.waiting, i.Pending = true, append(i.Pending, r.Guest)
		} else if s := started[n]; s.To != "" {
			e.At, e.Host, e.Term, e.PauseUS = s.At(), s.To, s.Term, max(1, s.At().Sub(r.DownSince).Microseconds())
		}
		if r.DownSince.Before(i.At) {
			i.At = r.DownSince.UTC()
		}
	}
	text := e.sentence([]string{e.Guest})
	if e.LossPossible {
		text += ", without its writes since " + e.LostSince.UTC().Format(siteTimeLayout)
	}
	i.Effects, i.Timeline = append(i.Effects, e), append(i.Timeline, Step{e.At, text})
}

// siteLoss describes what the guests of a site failover have lost.
func (i Incident) siteLoss() string {
	lost := slices.DeleteFunc(slices.Clone(i.Effects), func(e Effect) bool { return !e.LossPossible })
	slices.SortFunc(lost, func(a, b Effect) int { return cmp.Or(a.LostSince.Compare(b.LostSince), cmp.Compare(a.Guest, b.Guest)) })
	var parts []string
	for _, e := range lost[:min(len(lost), maxNames)] {
		parts = append(parts, e.Guest+" since "+e.LostSince.UTC().Format(siteTimeLayout))
	}
	switch {
	case len(lost) == 0:
		return "The other site had no copy of these guests."
	case len(lost) > maxNames:
		parts = append(parts, textfmt.Count(len(lost)-maxNames, "more guest")+" for a shorter time")
	}
	return "Acknowledged writes are lost: of " + strings.Join(parts, ", of ") + "."
}
