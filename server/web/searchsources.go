package web

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

const (
	// eventsSearched is how many of the newest events are searched. The events page can filter all of them.
	eventsSearched = 2000
	// guestsPerAction limits the guests that a matching action links to.
	guestsPerAction = 5
)

// search is a search in progress.
type search struct {
	*pageRequest
	query
	remark string // what the current source has left out
}

// searchSources are the kinds of results, in display order.
var searchSources = []struct {
	id, title string
	find      func(*search) ([]searchItem, error)
}{
	{"guests", "Guests", (*search).guests},
	{"machines", "Members", (*search).members},
	{"alarms", "Alarms", (*search).activeAlarms},
	{"incidents", "Incidents", (*search).incidents},
	{"deleted", "Deleted guests", (*search).deletedGuests},
	{"orders", "Guest actions and settings", (*search).actions},
	{"pages", "Pages, users, receivers and sites", (*search).pages},
	{"configuration", "Configuration keys", func(s *search) ([]searchItem, error) { i, err := manualIndex(); return s.filter(i.keys), err }},
	{"manual", "Manual", func(s *search) ([]searchItem, error) { i, err := manualIndex(); return i.search(s.query), err }},
	{"events", "Events", (*search).history},
}

func (s *search) allGuests() ([]console.Guest, error) {
	return cachedGet[[]console.Guest](s.pageRequest, "/guests")
}

func (s *search) guests() ([]searchItem, error) {
	all, err := s.allGuests()
	things := make([]searchItem, len(all))
	for i := range all {
		g := &all[i]
		things[i] = searchItem{Title: g.Name, Link: "/guests/" + url.PathEscape(g.Name), State: g.State, Facts: guestFacts(g)}
	}
	return s.filter(things), err
}

// guestFacts returns a guest's searchable fields other than its name.
func guestFacts(g *console.Guest) []fact {
	facts := []fact{{"hosts", strings.Join(g.Spec.Hosts, ", ")}, {"state", g.State}, {"tags", strings.Join(g.Tags, ", ")}, {"note", g.Note}}
	for _, n := range g.Spec.Nets {
		facts = append(facts, fact{factMAC, n.MAC}, fact{"network", n.Network()})
	}
	for _, a := range g.Addresses {
		facts = append(facts, fact{"IP address", a.Address})
	}
	for _, n := range g.Snapshots {
		facts = append(facts, fact{"snapshot", n.Name + " " + n.Note})
	}
	return append(facts, fact{"drill address", g.Drill.Usual().Address}, fact{"UUID", g.Spec.Identity.UUID}, fact{"serial number", g.Spec.Identity.Serial},
		fact{"ISO image", g.Spec.CDROM.Medium}, fact{"ISO image", g.Spec.CDROM.Second.Medium})
}

func (s *search) members() ([]searchItem, error) {
	all, err := s.machines()
	var things []searchItem
	for _, m := range all {
		facts := []fact{{"address", m.Address}, {"role", m.Role}, {"version", m.Version}}
		for _, served := range s.web.members() {
			if served.Name == m.Name {
				facts = append(facts, fact{"console", served.URL})
			}
		}
		if m.Maintenance != nil {
			facts = append(facts, fact{"maintenance", m.Maintenance.Note})
		}
		things = append(things, searchItem{Title: m.Name, Link: "/hosts/" + url.PathEscape(m.Name), State: m.State, Facts: facts})
	}
	return s.filter(things), err
}

func (s *search) activeAlarms() ([]searchItem, error) {
	all, err := s.alarms()
	var things []searchItem
	for _, a := range all {
		facts := []fact{{"", a.Remedy}, {"code", a.Code}}
		if a.Acknowledged != nil {
			facts = append(facts, fact{person(a.Acknowledged.By), a.Acknowledged.Note})
		}
		things = append(things, searchItem{Title: capital(a.Text, a.Host, a.Guest, a.Subject), Link: "/alarms#alarm-" + url.PathEscape(a.ID), Facts: facts})
	}
	return s.filter(things), err
}

func (s *search) incidents() ([]searchItem, error) {
	all, err := cachedGet[console.Incidents](s.pageRequest, "/incidents?limit=200")
	var things []searchItem
	for _, i := range all.Incidents {
		facts := []fact{{"", i.Impact}, {"cause", i.Explanation}, {"data", i.Loss}, {"", "incident " + i.ID}}
		for _, e := range i.Effects {
			facts = append(facts, fact{"guest", e.Guest})
		}
		things = append(things, searchItem{Title: i.Title, Link: "/incidents/" + url.PathEscape(i.ID), At: i.At, Facts: facts})
	}
	if all.More > 0 {
		s.remark = fmt.Sprintf("Only the latest %d incidents were searched", len(all.Incidents))
	}
	return s.filter(things), err
}

func (s *search) deletedGuests() ([]searchItem, error) {
	all, err := cachedGet[[]console.DeletedGuest](s.pageRequest, "/deleted-guests")
	var things []searchItem
	for _, g := range all {
		things = append(things, searchItem{Title: g.Guest, Link: "/guests/" + url.PathEscape(g.Guest) + "/restore-points", Facts: []fact{{"", count(g.Points, "restore point", "restore points")}}})
	}
	return s.filter(things), err
}

// actions finds the actions that the user may run, each with the guests that it applies to now. Query words that the
// action lacks filter those guests.
func (s *search) actions() (hits []searchItem, err error) {
	all, err := s.allGuests()
	for i := range guestActions.actions {
		o := &guestActions.actions[i]
		text := o.Title + " " + o.ID + " " + o.keywords
		for _, f := range o.Fields {
			text += " " + f.Label
		}
		rest := slices.DeleteFunc(slices.Clone(s.query), func(w string) bool { return has(text, w) })
		if len(rest) == len(s.query) {
			continue
		}
		t := searchItem{Title: o.Title, rank: b2i(!slices.ContainsFunc(s.query, func(w string) bool { return has(o.Title, w) }))}
		for j := range all {
			g := &all[j]
			switch {
			case !o.offeredTo(s.who, g) || slices.ContainsFunc(rest, func(w string) bool { return !has(g.Name, w) }):
			case len(t.Also) == guestsPerAction:
				t.More++
			default:
				t.Also = append(t.Also, searchItem{Title: g.Name, Link: "/guests/" + url.PathEscape(g.Name) + "/do/" + o.ID})
			}
		}
		if len(t.Also) > 0 {
			hits = append(hits, t)
		}
	}
	slices.SortStableFunc(hits, func(a, b searchItem) int { return a.rank - b.rank })
	return hits, err
}

// pages finds console pages, and the users, receivers and sites that they list.
func (s *search) pages() ([]searchItem, error) {
	page := func(title, link, about string) searchItem {
		return searchItem{Title: title, Link: link, Facts: []fact{{"", about}}}
	}
	things := []searchItem{page("Your account", "/account", "password, one-time codes, sessions, API token"),
		page("Backup policies", "/backup-policies", "one plan for all guests or for a tag, and holds on restore points"),
		page("Images", "/images", "library: upload an ISO image, OVA or disk image"),
		page("Storage", "/storage", "datastores: capacity, free disk space and what uses it"),
		page("Networks", "/networks", "bridges and VLANs, their guests, and the hosts that reach them"),
		page("Restore points", "/backups", "the last backup of each guest"),
		page("Placement", "/placement", "host pool and failover capacity")}
	offer := func(p permission, pages ...searchItem) {
		if s.who.can(p) {
			things = append(things, pages...)
		}
	}
	offer(api.CreateGuest, page("New guest", "/create", "create a virtual machine (VM)"), page("Import a guest", "/import", "from another hypervisor"))
	offer(api.RestoreGuest, page("Restore a guest", "/restore", "from a backup"))
	things = append(things, page("Encryption", "/encryption", "recovery keys for backups and memory files"),
		page("Incidents", "/incidents", "failovers, restarts, crashes and repairs, with their causes"))
	offer(api.IssueToken, page("Add member", "/join", "join a new host or witness"))
	var failed error
	for _, l := range []struct{ path, title, about, one string }{
		{"/users", "Users", "roles and tokens", "user"},
		{"/receivers", "Receivers", "alarm notifications: alerts by mail, chat, SNMP, syslog", "receiver"},
		{"/sites", "Sites", "site copies for disaster recovery", "site"},
	} {
		var named []struct {
			Name string `json:"name"`
		}
		if err := s.get(l.path, &named); err != nil {
			if asError(err).Code != console.CodeForbidden {
				failed = err
			}
			continue
		}
		things = append(things, page(l.title, l.path, l.about))
		for _, n := range named {
			things = append(things, page(n.Name, l.path, l.one))
		}
	}
	for _, section := range menu {
		for _, i := range section.items {
			if i.shownTo(s.who) && !slices.ContainsFunc(things, func(t searchItem) bool { return t.Link == i.path && has(t.Title, strings.ToLower(i.title)) }) {
				things = append(things, page(i.title, i.path, section.title))
			}
		}
	}
	return s.filter(things), failed
}

// history finds events, newest first.
func (s *search) history() (hits []searchItem, err error) {
	l, err := s.newest(url.Values{}, eventsSearched)
	if err != nil {
		return nil, err
	}
	for _, e := range l.Lines {
		t := searchItem{Title: e.Sentence(), At: e.Time, Facts: append([]fact{{}, {"kind", e.Kind}, {"guest", e.Guest}}, e.Facts...)}
		if e.Seq != 0 { // link to the page of its member's events that starts with it
			t.Link = "/events?" + url.Values{"member": {e.Host}, "before": {console.Places{e.Host: e.Seq + 1}.String()}}.Encode()
		}
		if hit, is := s.match(t); is {
			hits = append(hits, hit)
		}
	}
	remarks := l.end.Gaps()
	if l.Older != "" {
		remarks = append(remarks, fmt.Sprintf("only the latest %d events were searched: use the Events page to filter all of them", eventsSearched))
	}
	s.remark = capital(strings.Join(remarks, "; "))
	return hits, nil
}
