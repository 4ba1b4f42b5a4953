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
	Now    time.Time
}

// viewSites shows how much data the loss of a site would cost.
func viewSites(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]console.Site](v, "/sites")
	if err != nil {
		return nil, err
	}
	var shown []otherSite
	old, unready, others, twice := 0, 0, 0, false
	for _, t := range all {
		if t.Idle() {
			continue
		}
		shown = append(shown, otherSite{t, siteActions.offered(t, v.who, false), time.Now()})
		old, others = old+b2i(t.Empty), others+b2i(t.ReturnOf == "")
		for _, c := range t.Copies {
			old, twice = old+b2i(c.Overdue || c.Standby != nil && c.Standby.Behind), twice || c.TakenOver && !c.Moved
			unready += b2i(c.Standby != nil && c.Standby.Problem != "" && t.TakenOver.IsZero())
		}
	}
	o := &view{Heading: count(others, "other site", "other sites"), Lead: "A site failover loses everything a guest has written since its standby disks were updated, or else since its latest site copy.", Body: shown}
	switch {
	case len(all) == 0:
		o.Heading = "No other site is configured"
	case twice:
		o.Heading, o.Tone = "These guests have failed over to another site", toneCritical
	case unready > 0:
		o.Heading, o.Tone = count(unready, "guest", "guests")+" could not start in a site failover", toneWarning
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
		{ID: "test", Title: "Test site failover", checked: true, gone: true,
			applies: func(t console.Site) bool {
				return sendsCopiesHere(t) && t.From.Standby && t.TakenOver.IsZero() && !t.Test.Running()
			},
			Notice: "Boots the guests of %[1]s from their standby disks on an isolated network, and runs the probes of their drill schedules. Copies continue, and %[1]s is not affected.",
			Fields: []field[console.Site]{{Name: "guests", Label: "Guests", Help: "Empty: all that a site failover would start"}},
			call: bind(api.StartSiteTest, func(_ console.Site, q *formValues) console.SiteTestRequest {
				return console.SiteTestRequest{Guests: q.list("guests")}
			})},
		{ID: "move", Title: "Move the guests there", Typed: true, checked: true, gone: true, applies: canMove, preview: movingGuests,
			Notice: "Shuts the guests down, sends their last changes to %[1]s, and starts them there. No write is lost.",
			call: bind(api.MoveToSite, func(_ console.Site, q *formValues) console.SiteMoveRequest {
				return console.SiteMoveRequest{Confirm: q.Get("name")}
			})},
		{ID: "prepare", Title: "Prepare the move back", checked: true, gone: true, applies: func(t console.Site) bool { return t.Paused }, preview: movingGuests,
			Notice: "Begins to send the guests' disks back on %[1]s. The guests keep running here.", call: bind(api.MoveToSite, func(console.Site, *formValues) console.SiteMoveRequest { return console.SiteMoveRequest{Prepare: true} })},
		{ID: "cancel-move", Title: "Cancel the move", checked: true, gone: true, applies: func(t console.Site) bool { return t.Move.Active() },
			Notice: "Gives up the move to %[1]s. Guests that it has stopped start here again.", call: bind(api.CancelSiteMove, noSiteFields)},
		{ID: "takeover", Title: "Fail over to this site", Typed: true, checked: true, gone: true, applies: sendsCopiesHere, preview: lostSince, call: bind(api.TakeOverSite, failoverBody),
			Notice: "Starts the guests of %[1]s here, from their standby disks or their latest site copies. " +
				"By typing its name you confirm that %[1]s is down and will stay down. Further copies from it are rejected.",
			Fields: []field[console.Site]{
				{Name: "bridges", Label: "Bridges", Help: bridgesHelp + ", in addition to the site's settings"},
				{Name: "guests", Label: "Guests", Help: "Empty: all guests that the site has not deleted"},
				{Name: "accept_older", Label: "Allow an older site copy for", Help: "Comma-separated guests whose latest site copy is damaged"},
				{Name: "before", Label: "Use site copies received before", Help: "After an attack, such as 2026-12-24T18:00:00+01:00. Empty: the latest data"},
				{Name: "force", Label: "Fail over even if the site is still sending", Choices: []string{"no", "yes"}},
			}},
		{ID: "revoke", Title: "Revoke token", Typed: true, gone: true, applies: func(t console.Site) bool { return retainsCopiesHere(t) && !t.Revoked },
			Notice: "%[1]s can no longer upload site copies. Existing copies are kept and remain available for site failover.", call: bind(api.RevokeSite, noSiteFields)},
		{ID: "remove", Title: "Remove", Typed: true, gone: true,
			Notice: "Stops sending site copies to %[1]s and receiving them from it. No files are deleted.", call: bind(api.RemoveSite, noSiteFields)},
	}...),
}

func sendsCopiesHere(t console.Site) bool { return t.From != nil }

func retainsCopiesHere(t console.Site) bool { return t.From != nil && t.ReturnOf == "" }

func noSiteFields(console.Site, *formValues) console.SiteOrder { return console.SiteOrder{} }

func failoverBody(_ console.Site, q *formValues) console.SiteTakeoverRequest {
	r := console.SiteTakeoverRequest{
		Bridges: pairsOf(q, "bridges", "lan=br0"), Guests: q.list("guests"), AcceptOlder: q.list("accept_older"), Force: q.Get("force") == "yes", Confirm: q.Get("name"),
	}
	if text := q.text("before"); text != "" {
		var err error
		if r.Before, err = time.Parse(time.RFC3339, text); err != nil {
			q.reject("before", "Invalid time %q: use the format 2026-12-24T18:00:00+01:00. Nothing was changed.", text)
		}
	}
	return r
}

// canMove reports whether guests that run here have standby disks at a site, or can be sent back to it.
func canMove(t console.Site) bool {
	return t.To != nil && !t.Move.Active() && slices.ContainsFunc(t.Copies, func(c console.SiteCopy) bool { return !c.TakenOver && (c.Standby != nil || t.Paused) })
}

func movingGuests(answer json.RawMessage) string {
	var m console.SiteMove
	if json.Unmarshal(answer, &m) != nil {
		return ""
	}
	return "These guests go to " + m.Address + ": " + strings.Join(m.Guests, ", ")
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
