package web

import (
	"net/url"
	"slices"
)

// guestTab is the path of a tab below the guest's page. Each tab is a page of its own, so reloads, live updates and the
// Back button keep it.
type guestTab string

const (
	summaryTab  guestTab = ""
	hardwareTab guestTab = "/hardware"
	backupsTab  guestTab = "/backups"
	historyTab  guestTab = "/history"
	loadTab     guestTab = "/load"
)

type tabLink struct {
	Title, Path string
	Current     bool
}

// links returns the tab bar of a guest, with t selected.
func (t guestTab) links(guest string) []tabLink {
	link := func(title string, to guestTab) tabLink {
		return tabLink{title, "/guests/" + url.PathEscape(guest) + string(to), to == t}
	}
	return []tabLink{link("Summary", summaryTab), link("Hardware", hardwareTab), link("Backups", backupsTab), link("History", historyTab), link("Load", loadTab)}
}

// viewFunc returns the handler of the tab's page. add, if not nil, loads what only this tab shows.
func (t guestTab) viewFunc(add func(b *guestBody, v *pageRequest, at string)) func(*pageRequest) (*view, error) {
	return func(v *pageRequest) (*view, error) {
		b, err := loadGuest(v, t)
		if err != nil {
			return nil, err
		}
		name := v.PathValue("name")
		if add != nil {
			add(b, v, "/guests/"+url.PathEscape(name))
		}
		return &view{Heading: name + " " + statePhrase(b.State, b.Ready.Ready), Lead: b.lead(), Tone: b.Tone, Body: b, Tabs: t.links(name)}, nil
	}
}

// offers keeps the actions that belong to the tab or return to it.
func (t guestTab) offers(all []offer) []offer {
	return slices.DeleteFunc(all, func(o offer) bool { return o.Tab != t && o.Group.tab() != t })
}

// tab is where a group's actions are listed.
func (g *actionGroup) tab() guestTab {
	switch g {
	case hardwareGroup:
		return hardwareTab
	case copiesGroup, schedulesGroup:
		return backupsTab
	}
	return summaryTab
}
