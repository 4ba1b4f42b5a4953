package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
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
	const sends, receives = "Sends scheduled backups to another site, and with an RPO also the guests' current changes.", "Keeps the site copies that another site sends on this host."
	send, accept := bind(api.SetSite, sendBody), bind(api.SetSite, acceptBody)
	return []action[console.Site]{
		{ID: "new-send", Title: "Send copies", heading: "Send copies to a site", Notice: sends, applies: isNew, gone: true, call: send, Fields: slices.Concat(name, sendFields())},
		{ID: "new-accept", Title: "Receive copies", heading: "Receive copies from a site", Notice: receives, applies: isNew, gone: true, call: accept, result: showToken, Fields: slices.Concat(name, acceptFields())},
		{ID: "send", Title: "Change settings", Notice: sends, applies: func(t console.Site) bool { return t.To != nil && t.ReturnOf == "" }, gone: true, call: send, Fields: sendFields()},
		{ID: "accept", Title: "Change settings", Notice: receives, applies: retainsCopiesHere, gone: true, call: accept, result: showToken,
			Fields: append(acceptFields(), siteField{Name: "renew", Label: "Token", Choices: []string{keepToken, newToken}})},
	}
}

func siteTo(t console.Site) *console.SiteTo { return cmp.Or(t.To, &console.SiteTo{}) }

func siteFrom(t console.Site) *console.SiteFrom {
	return cmp.Or(t.From, &console.SiteFrom{Standby: true, KeepSeconds: int64(sitecopies.DefaultKeep.Seconds())})
}

func inUnits(n int64, unit float64) string { return strconv.FormatFloat(float64(n)/unit, 'f', -1, 64) }

var maxAgeField = siteField{Name: "hours", Field: "max_age_seconds", Label: "Alarm if older than (hours)", Now: func(t console.Site) string {
	return inUnits(cmp.Or(t.MaxAgeSeconds, int64(sitecopies.DefaultMaxAge.Seconds())), 3600)
}}

func sendFields() []siteField {
	return []siteField{
		{Name: "address", Label: "API address of the destination host", Must: true, Now: func(t console.Site) string { return siteTo(t).Address }},
		{Name: "token", Label: "Token", Help: "Required for a new site. Empty: keep the current token", Masked: true},
		{Name: "guests", Label: "Guests", Help: "Empty: all guests with a backup plan or an RPO", Now: func(t console.Site) string { return strings.Join(siteTo(t).Guests, ", ") }},
		{Name: "rate", Field: "rate_bytes", Label: "Bandwidth limit (KiB/s)", Zero: "no limit", Now: func(t console.Site) string { return inUnits(siteTo(t).RateBytes, 1<<10) }},
		{Name: "rpo", Field: "rpo_seconds", Label: "RPO (seconds)", Zero: "only scheduled backups are sent", Now: func(t console.Site) string { return inUnits(siteTo(t).RPOSeconds, 1) }},
		{Name: "guest-rpo", Field: "guest_rpo_seconds", Label: "RPO of single guests (seconds)", Help: "Comma-separated, such as ehr=15, archive=0", Now: func(t console.Site) string {
			return pairsText(siteTo(t).GuestRPOSeconds)
		}},
		{Name: "return", Field: "return_address", Label: "API address of this host for a move back", Help: "Empty: that of any host", Now: func(t console.Site) string { return siteTo(t).ReturnAddress }},
		maxAgeField,
	}
}

func pairsText[V any](m map[string]V) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		all = append(all, fmt.Sprint(key, "=", m[key]))
	}
	return strings.Join(all, ", ")
}

// pairsOf parses a field that has comma-separated pairs like the example.
func pairsOf(q *formValues, name, example string) map[string]string {
	all := map[string]string{}
	for pair := range strings.SplitSeq(q.Get(name), ",") {
		if key, value, is := strings.Cut(pair, "="); is {
			all[strings.TrimSpace(key)] = strings.TrimSpace(value)
		} else if strings.TrimSpace(pair) != "" {
			q.reject(name, "Invalid mapping %q: use the format %s. Nothing was changed.", pair, example)
		}
	}
	return all
}

const bridgesHelp = "Comma-separated mappings from guest bridge to local bridge, such as lan=br0, or lan/20=br0/120 for one VLAN"

func yesOrNo(is bool) string { return map[bool]string{false: "no", true: "yes"}[is] }

func standbyFields() []siteField {
	tests := func(t console.Site) *console.SiteTestSchedule {
		return cmp.Or(siteFrom(t).Tests, &console.SiteTestSchedule{})
	}
	return []siteField{
		{Name: "standby", Label: "Keep standby disks", Help: "They are ready to boot, and not encrypted", Choices: []string{"no", "yes"}, Now: func(t console.Site) string {
			return yesOrNo(siteFrom(t).Standby)
		}},
		{Name: "bridges", Label: "Bridges", Help: bridgesHelp, Now: func(t console.Site) string { return pairsText(siteFrom(t).Bridges) }},
		{Name: "storage", Label: "Storage", Help: "Comma-separated mappings to local storage, such as bulk=pool", Now: func(t console.Site) string { return pairsText(siteFrom(t).Storage) }},
		{Name: "cpu", Label: "CPU policy", Help: "Empty: each guest's own", Now: func(t console.Site) string { return siteFrom(t).CPU }},
		{Name: "schedule", Field: "when", Label: "Site test schedule", Help: `For example "sun 03:30". Empty: no scheduled tests`, Now: func(t console.Site) string { return tests(t).Schedule }},
		{Name: "zone", Label: "Time zone of the tests", Help: "For example Europe/Berlin. Empty: UTC", Now: func(t console.Site) string { return tests(t).Zone }},
		{Name: "guests", Label: "Guests in scheduled tests", Help: "Empty: all that a site failover would start", Now: func(t console.Site) string { return strings.Join(tests(t).Guests, ", ") }},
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
	return append(slices.Concat(fields, standbyFields()),
		siteField{Name: "allow-deletion", Field: "allow_deletion", Label: "Deletion if these numbers are lower than before", Choices: []string{"Refuse", "Allow"}},
		maxAgeField,
		siteField{Name: "reuse-disks", Label: "Failback: reuse the disks of deleted guests", Choices: []string{"no", "yes"}, Now: func(t console.Site) string {
			return yesOrNo(siteFrom(t).ReuseDisks)
		}},
		siteField{Name: "reuse-backups", Field: "reuse_backups", Label: "Failback: directory with backups to reuse", Now: func(t console.Site) string { return siteFrom(t).ReuseBackups }})
}

func siteBody(t console.Site, q *formValues) console.SetSiteRequest {
	return console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: cmp.Or(t.Name, q.text("site")), MaxAgeSeconds: int64(q.number("hours", 3600))}}
}

func sendBody(t console.Site, q *formValues) console.SetSiteRequest {
	r := siteBody(t, q)
	r.Token, r.To = q.text("token"), &console.SiteTo{Address: q.text("address"), RateBytes: int64(q.number("rate", 1<<10)), Guests: q.list("guests")}
	r.To.RPOSeconds, r.To.ReturnAddress, r.To.GuestRPOSeconds = int64(q.number("rpo", 1)), q.text("return"), map[string]int64{}
	for guest, text := range pairsOf(q, "guest-rpo", "ehr=15") {
		var err error
		if r.To.GuestRPOSeconds[guest], err = strconv.ParseInt(text, 10, 64); err != nil {
			q.reject("guest-rpo", "The RPO %q is not a number of seconds. Nothing was changed.", text)
		}
	}
	return r
}

func acceptBody(t console.Site, q *formValues) console.SetSiteRequest {
	r := siteBody(t, q)
	r.AllowDeletion, r.KeepToken = q.Get("allow-deletion") == "Allow", t.Name != "" && q.Get("renew") != newToken
	r.From = &console.SiteFrom{
		Directory: q.text("directory"), QuotaBytes: int64(q.number("quota", 1<<30)), KeepSeconds: int64(q.number("days", 24*3600)),
		Calendar: calendarOf(q), LockSeconds: lockOf(q), ReuseDisks: q.Get("reuse-disks") == "yes", ReuseBackups: q.text("reuse-backups"),
		Standby: q.Get("standby") == "yes",
		Mapping: console.SiteMapping{Bridges: pairsOf(q, "bridges", "lan=br0"), Storage: pairsOf(q, "storage", "bulk=pool"), CPU: q.text("cpu")},
	}
	if when := q.text("schedule"); when != "" {
		r.From.Tests = &console.SiteTestSchedule{Schedule: when, Zone: q.text("zone"), Guests: q.list("guests")}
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
