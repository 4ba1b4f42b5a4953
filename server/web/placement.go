package web

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// viewPlacement shows whether one more host could be lost.
func viewPlacement(v *pageRequest) (*view, error) {
	p, err := cachedGet[console.Placement](v, "/placement")
	if err != nil {
		return nil, err
	}
	o := &view{Heading: "There is enough capacity for a host failure", Lead: p.Forecast.Sentence, Tone: toneOK}
	for _, l := range p.Forecast.Hosts {
		if len(l.Fixed) > 0 {
			o.Heading, o.Tone = "Guests with fixed hosts would have to wait for a failed host", toneNeutral
		}
	}
	if !p.Forecast.Enough {
		o.Heading, o.Tone = "Protection could not be restored after a host failure", toneWarning
	}
	if len(p.Forecast.Hosts) <= 2 {
		o.Heading, o.Lead, o.Tone = "Placement needs a third host", "With two hosts, every guest uses both, so there is no spare host for a new replica.", toneNeutral
	}
	type host struct {
		Name, Where, Lost string
		Away              bool
		Taken, Memory     uint64
	}
	hosts := make([]host, len(p.Forecast.Hosts))
	for i, l := range p.Forecast.Hosts {
		where := l.Labels
		if l.Room != "" {
			where = append([]string{"server room " + l.Room}, where...)
		}
		hosts[i] = host{l.Host, strings.Join(where, ", "), l.Text(), l.Away, uint64(l.TakenBytes), uint64(l.MemoryBytes)}
	}
	o.Body = struct {
		console.Placement
		Hosts   []host
		Minutes float64
	}{p, hosts, p.PatienceSeconds / 60}
	return o, nil
}

// submitPlacement switches placement on or off.
func submitPlacement(v *pageRequest, q url.Values) (string, *view, error) {
	r := console.PlacementRequest{On: q.Get("on") != ""}
	if r.On && q.Get("minutes") != "" {
		var err error
		if r.PatienceSeconds, err = parseNumber(q, "minutes", 60); err != nil {
			return "", nil, err
		}
	}
	err := v.run(api.SetPlacement.Request("", r).FromForm(q.Get(revisionField)), nil)
	if !isOutdated(err) {
		return "/placement", nil, err
	}
	var p console.Placement
	if err := v.get("/placement", &p); err != nil {
		return "", nil, err
	}
	f := offer{Title: "Disable automatic placement", Page: "/placement"}
	if r.On {
		f.Title, f.Inputs = "Enable automatic placement", []choice{{Name: "minutes", Label: "Wait for a failed host (minutes)", Value: q.Get("minutes")}}
	}
	now := fmt.Sprintf("Automatic placement is %s, with a wait of %v minutes.", map[bool]string{true: "on", false: "off"}[p.On], p.PatienceSeconds/60)
	return "", outdatedSwitch(f, q, p.Revision, now), nil
}

const (
	byCluster, byHand  = "the cluster, within this rule", "nobody: they are fixed"
	anyRooms, twoRooms = "any", "two"
)

// ruleValue fills a field from a guest's placement rule.
func ruleValue(part func(*console.Rule) string) func(*console.Guest) string {
	return func(g *console.Guest) string {
		if g.Pool == nil {
			return ""
		}
		return part(g.Pool)
	}
}

// placementAction puts a guest into the pool, or pins its hosts.
var placementAction = action[*console.Guest]{
	ID: "placement", Group: protectionGroup, Title: "Placement",
	Notice: "In the pool, %[1]s gets a new replica on any host with capacity, and the cluster may switch it over or move its replica. Fixed hosts never change automatically.",
	Fields: []guestField{
		{Name: "by", Label: "Host selection", Choices: []string{byHand, byCluster}, Now: func(g *console.Guest) string {
			return map[bool]string{true: byHand, false: byCluster}[g.Pool == nil]
		}},
		{Name: "among", Label: "Only these hosts", Help: "Comma-separated names. Empty: all", Now: ruleValue(func(r *console.Rule) string { return strings.Join(r.Hosts, ", ") })},
		{Name: "labels", Label: "Only hosts with these labels", Now: ruleValue(func(r *console.Rule) string { return strings.Join(r.Labels, ", ") })},
		{Name: "apart", Label: "Keep apart from these guests (anti-affinity)", Now: ruleValue(func(r *console.Rule) string { return strings.Join(r.Apart, ", ") })},
		{Name: "rooms", Label: "Server rooms for primary and replica", Choices: []string{anyRooms, twoRooms}, Now: ruleValue(func(r *console.Rule) string {
			return map[bool]string{true: twoRooms, false: anyRooms}[r.Rooms == 2]
		})},
	},
	call: bind(api.SetGuestPlacement, func(_ *console.Guest, q *formValues) console.GuestPlacementRequest {
		if q.Get("by") != byCluster {
			return console.GuestPlacementRequest{}
		}
		return console.GuestPlacementRequest{Pool: &console.Rule{Hosts: q.list("among"), Labels: q.list("labels"), Apart: q.list("apart"), Rooms: 2 * b2i(q.Get("rooms") == twoRooms)}}
	}),
}
