package web

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// viewHost shows a member, and whether it may be powered off.
func viewHost(v *pageRequest) (*view, error) {
	m, err := v.findMember()
	if err != nil {
		return nil, err
	}
	name := m.Name
	ready, err := v.readiness()
	if err != nil {
		return nil, err
	}
	rows, err := v.rows()
	if err != nil {
		return nil, err
	}
	notices, err := v.notices()
	if err != nil {
		return nil, err
	}
	b := struct {
		*memberDetails
		Against      []reason
		Moves        []string
		Here, Copies []row
		Down         []row    // they ran here last
		Pinned       []string // guests whose backup plans are pinned to it
		Alarms       []notice
		Loss         string
		Load         loadNow
		May          bool // the user may begin and end maintenance
		Do           []offer
	}{memberDetails: m, Do: memberActions.offered(m, v.who, false), May: m.Role == "host" && v.who.can(api.SetMaintenance), Alarms: slices.DeleteFunc(notices, func(a notice) bool { return a.Host != name })}
	o := &view{Heading: name, Tone: toneOK}
	for _, l := range ready.Losses {
		if l.Member == name {
			o.Heading, b.Loss = strings.TrimSuffix(l.Sentence, "."), l.Sentence
			if !l.Harmless {
				o.Tone = toneWarning
			} else if m.Role == "witness" { // the sentence describes its loss
				o.Heading, o.Lead = name+" is online", "If it fails: "+l.Sentence
			}
		}
	}
	for _, h := range ready.Hosts { // hosts have more detail
		if h.Name == name {
			b.Against, b.Moves, o.Heading, o.Lead = h.Reasons, h.Moves, strings.TrimSuffix(h.Sentence, "."), b.Loss
			if !h.MayEnd {
				o.Tone = toneWarning
			}
		}
	}
	if o.Tone = worse(o.Tone, m.Tone); !m.Responds() {
		o.Heading = name + " is not responding"
	}
	for _, r := range rows {
		if r.Backups.Plan.Host == name {
			b.Pinned = append(b.Pinned, r.Name)
		}
		switch {
		case name == r.Primary && r.Down():
			b.Down = append(b.Down, r)
		case name == r.Primary:
			b.Here = append(b.Here, r)
		case name == r.Replica:
			b.Copies = append(b.Copies, r)
		}
	}
	if m.Role == "host" {
		b.Load = v.hostLoadNow(name)
	}
	o.Body = b
	return o, nil
}

// submitMaintenance begins or ends a host's maintenance.
func submitMaintenance(v *pageRequest, q url.Values) (string, *view, error) {
	body := console.MaintenanceRequest{On: q.Get("on") != "", Note: strings.TrimSpace(q.Get("note")), Wait: noWait}
	back := "/hosts/" + url.PathEscape(v.PathValue("name"))
	err := v.run(api.SetMaintenance.Request(v.PathValue("name"), body).FromForm(q.Get(revisionField)), nil)
	if !isOutdated(err) {
		return back, nil, err
	}
	v.web.cache.invalidate(make(chan struct{}))
	m, err := v.findMember()
	if err != nil {
		return "", nil, err
	}
	f, now := offer{Title: "Exit maintenance", Page: back}, m.Name+" is not in maintenance."
	if m.Maintenance != nil {
		now = m.Name + " is in maintenance: " + cmp.Or(m.Maintenance.Note, "no reason was given") + "."
	}
	if body.On {
		f.Title, f.Inputs = "Enter maintenance", []choice{{Name: "note", Label: "Reason", Value: body.Note}}
	}
	return "", outdatedSwitch(f, q, m.MaintenanceRevision, now), nil
}
