package web

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	sitecopies "github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

type siteField = field[console.Site]

const keepToken, newToken = "Keep", "Replace"

// siteForms add and edit sites.
func siteForms() []action[console.Site] {
	name := []siteField{{Name: "site", Field: "name", Label: "Site name", Must: true}}
	isNew := func(t console.Site) bool { return t.Name == "" }
	const sends, receives = "Sends the backups of backup plans to another site.", "Keeps the site copies that another site sends on this host."
	send, accept := bind(api.SetSite, sendBody), bind(api.SetSite, acceptBody)
	return []action[console.Site]{
		{ID: "new-send", Title: "Send copies", heading: "Send copies to a site", Notice: sends, applies: isNew, gone: true, call: send, Fields: slices.Concat(name, sendFields())},
		{ID: "new-accept", Title: "Receive copies", heading: "Receive copies from a site", Notice: receives, applies: isNew, gone: true, call: accept, result: showToken, Fields: slices.Concat(name, acceptFields())},
		{ID: "send", Title: "Change settings", Notice: sends, applies: func(t console.Site) bool { return t.To != nil }, gone: true, call: send, Fields: sendFields()},
		{ID: "accept", Title: "Change settings", Notice: receives, applies: sendsCopiesHere, gone: true, call: accept, result: showToken,
			Fields: append(acceptFields(), siteField{Name: "renew", Label: "Token", Choices: []string{keepToken, newToken}})},
	}
}

func siteTo(t console.Site) *console.SiteTo { return cmp.Or(t.To, &console.SiteTo{}) }

func siteFrom(t console.Site) *console.SiteFrom {
	return cmp.Or(t.From, &console.SiteFrom{KeepSeconds: int64(sitecopies.DefaultKeep.Seconds())})
}

func inUnits(n int64, unit float64) string { return strconv.FormatFloat(float64(n)/unit, 'f', -1, 64) }

var maxAgeField = siteField{Name: "hours", Field: "max_age_seconds", Label: "Alarm if older than (hours)", Now: func(t console.Site) string {
	return inUnits(cmp.Or(t.MaxAgeSeconds, int64(sitecopies.DefaultMaxAge.Seconds())), 3600)
}}

func sendFields() []siteField {
	return []siteField{
		{Name: "address", Label: "API address of the destination host", Must: true, Now: func(t console.Site) string { return siteTo(t).Address }},
		{Name: "token", Label: "Token", Help: "Required for a new site. Empty: keep the current token", Masked: true},
		{Name: "guests", Label: "Guests", Help: "Empty: all guests with a backup plan", Now: func(t console.Site) string { return strings.Join(siteTo(t).Guests, ", ") }},
		{Name: "rate", Field: "rate_bytes", Label: "Bandwidth limit (KiB/s)", Zero: "no limit", Now: func(t console.Site) string { return inUnits(siteTo(t).RateBytes, 1<<10) }},
		maxAgeField,
	}
}

func acceptFields() []siteField {
	fields := []siteField{
		{Name: "directory", Label: "Directory", Must: true, Now: func(t console.Site) string { return siteFrom(t).Directory }},
		{Name: "quota", Field: "quota_bytes", Label: "Quota (GiB)", Must: true, Now: func(t console.Site) string { return inUnits(siteFrom(t).QuotaBytes, 1<<30) }},
		{Name: "days", Field: "keep_seconds", Label: "Retention (days)", Now: func(t console.Site) string { return inUnits(siteFrom(t).KeepSeconds, 24*3600) }},
	}
	for _, f := range append(calendarFields(), lockField(func(g *console.Guest) int64 { return g.Backups.Plan.LockSeconds })) {
		fields = append(fields, siteField{Name: f.Name, Field: f.Field, Label: f.Label, Help: f.Help, Zero: f.Zero, Now: func(t console.Site) string {
			return f.Now(&console.Guest{Backups: &console.Backups{Plan: &console.BackupPlan{Calendar: siteFrom(t).Calendar, LockSeconds: siteFrom(t).LockSeconds}}})
		}})
	}
	return append(fields,
		siteField{Name: "allow-deletion", Field: "allow_deletion", Label: "Deletion if these numbers are lower than before", Choices: []string{"Refuse", "Allow"}},
		maxAgeField,
		siteField{Name: "reuse-disks", Label: "Failback: reuse the disks of deleted guests", Choices: []string{"no", "yes"}, Now: func(t console.Site) string {
			return map[bool]string{false: "no", true: "yes"}[siteFrom(t).ReuseDisks]
		}},
		siteField{Name: "reuse-backups", Field: "reuse_backups", Label: "Failback: directory with backups to reuse", Now: func(t console.Site) string { return siteFrom(t).ReuseBackups }})
}

func siteBody(t console.Site, q *formValues) console.SetSiteRequest {
	return console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: cmp.Or(t.Name, q.text("site")), MaxAgeSeconds: int64(q.number("hours", 3600))}}
}

func sendBody(t console.Site, q *formValues) console.SetSiteRequest {
	r := siteBody(t, q)
	r.Token, r.To = q.text("token"), &console.SiteTo{Address: q.text("address"), RateBytes: int64(q.number("rate", 1<<10)), Guests: q.list("guests")}
	return r
}

func acceptBody(t console.Site, q *formValues) console.SetSiteRequest {
	r := siteBody(t, q)
	r.AllowDeletion, r.KeepToken = q.Get("allow-deletion") == "Allow", t.Name != "" && q.Get("renew") != newToken
	r.From = &console.SiteFrom{
		Directory: q.text("directory"), QuotaBytes: int64(q.number("quota", 1<<30)), KeepSeconds: int64(q.number("days", 24*3600)),
		Calendar: calendarOf(q), LockSeconds: lockOf(q), ReuseDisks: q.Get("reuse-disks") == "yes", ReuseBackups: q.text("reuse-backups"),
	}
	return r
}

func showToken(_ console.Site, response json.RawMessage) (*view, string, error) {
	var set console.SiteSet
	if err := json.Unmarshal(response, &set); err != nil || set.Token == "" {
		return &view{Heading: "The settings of site " + set.Name + " were saved", Tone: toneOK}, "No new token was issued.", err
	}
	return &view{Heading: "Token for site " + set.Name, Lead: "The token is shown only once. Anyone who has it can upload site copies, so share it securely.", Tone: toneWarning}, set.Token, nil
}
