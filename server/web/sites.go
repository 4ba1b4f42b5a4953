package web

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// otherSite is a site as the page shows it.
type otherSite struct {
	console.Site
	Offers []offer
}

// viewSites shows how much data the loss of a site would cost.
func viewSites(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]console.Site](v, "/sites")
	if err != nil {
		return nil, err
	}
	var shown []otherSite
	old, twice := 0, false
	for _, t := range all {
		shown = append(shown, otherSite{t, siteActions.offered(t, v.who, false)})
		old += b2i(t.Empty)
		for _, c := range t.Copies {
			old, twice = old+b2i(c.Overdue), twice || c.TakenOver
		}
	}
	o := &view{Heading: count(len(all), "other site", "other sites"), Lead: "A site failover loses everything a guest has written since its latest site copy.", Body: shown}
	switch {
	case len(all) == 0:
		o.Heading = "No other site is configured"
	case twice:
		o.Heading, o.Tone = "These guests have failed over to another site", toneCritical
	case old > 0:
		o.Heading, o.Tone = count(old, "site copy is outdated or missing", "site copies are outdated or missing"), toneWarning
	}
	return o, nil
}

// siteActions are the actions on sites.
var siteActions = actionSet[console.Site]{
	noun: "site", page: "/sites/", after: "/sites", listed: true,
	name:         func(t console.Site) string { return cmp.Or(t.Name, "new site") },
	revision:     func(t console.Site, _ string) string { return t.Revision },
	formatNotice: func(notice string, t console.Site) string { return strings.ReplaceAll(notice, "%[1]s", t.Name) },
	find: func(v *pageRequest) (console.Site, error) {
		if strings.HasPrefix(v.PathValue("action"), "new-") {
			return console.Site{Revision: console.NoRevision}, nil
		}
		all, err := cachedGet[[]console.Site](v, "/sites")
		if i := slices.IndexFunc(all, func(t console.Site) bool { return t.Name == v.PathValue("name") }); i >= 0 {
			return all[i], nil
		}
		return console.Site{}, cmp.Or[error](err, &console.Error{Code: codeNoPage})
	},
	actions: append(siteForms(), []action[console.Site]{
		{ID: "takeover", Title: "Fail over to this site", Typed: true, checked: true, gone: true, applies: sendsCopiesHere, preview: lostSince, call: bind(api.TakeOverSite, failoverBody),
			Notice: "Restores the guests of %[1]s from their latest site copies and starts them here. " +
				"By typing its name you confirm that %[1]s is down and will stay down. Further copies from it are rejected.",
			Fields: []field[console.Site]{
				{Name: "bridges", Label: "Bridges", Help: "Comma-separated mappings from guest bridge to local bridge, such as lan=br0, or lan/20=br0/120 for one VLAN"},
				{Name: "guests", Label: "Guests", Help: "Empty: all guests that the site has not deleted"},
				{Name: "accept_older", Label: "Allow an older site copy for", Help: "Comma-separated guests whose latest site copy is damaged"},
			}},
		{ID: "revoke", Title: "Revoke token", Typed: true, gone: true, applies: func(t console.Site) bool { return sendsCopiesHere(t) && !t.Revoked },
			Notice: "%[1]s can no longer upload site copies. Existing copies are kept and remain available for site failover.", call: bind(api.RevokeSite, noSiteFields)},
		{ID: "remove", Title: "Remove", Typed: true, gone: true,
			Notice: "Stops sending site copies to %[1]s and receiving them from it. No files are deleted.", call: bind(api.RemoveSite, noSiteFields)},
	}...),
}

func sendsCopiesHere(t console.Site) bool { return t.From != nil }

func noSiteFields(console.Site, *formValues) console.SiteOrder { return console.SiteOrder{} }

func failoverBody(_ console.Site, q *formValues) console.SiteTakeoverRequest {
	bridges := map[string]string{}
	for pair := range strings.SplitSeq(q.Get("bridges"), ",") {
		if there, here, is := strings.Cut(pair, "="); is {
			bridges[strings.TrimSpace(there)] = strings.TrimSpace(here)
		} else if strings.TrimSpace(pair) != "" {
			q.reject("bridges", "Invalid mapping %q: use the format lan=br0. Nothing was changed.", pair)
		}
	}
	return console.SiteTakeoverRequest{Bridges: bridges, Guests: q.list("guests"), AcceptOlder: q.list("accept_older"), Confirm: q.Get("name")}
}

// lostSince describes the data that a site failover loses.
func lostSince(answer json.RawMessage) string {
	var t console.SiteTakeover
	if json.Unmarshal(answer, &t) != nil {
		return ""
	}
	lines := t.Warnings
	for _, g := range t.Guests {
		text := g.Guest
		if !g.Time.IsZero() {
			text += " loses all writes since " + g.Time.UTC().Format(time.DateTime+" UTC")
		}
		if g.Error != "" {
			text += " (" + g.Error + ")"
		} else if g.Stopped {
			text += ", and stays stopped"
		}
		lines = append(append(lines, text), g.Warnings...)
	}
	return strings.Join(lines, "; ")
}
