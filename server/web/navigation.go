package web

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/server/api"
)

// menuItem is a page in the navigation.
type menuItem struct {
	title, path string
	also        string      // the first path segments of other pages that belong to it
	roles       []auth.Role // nil: all
}

func (i menuItem) shownTo(who caller) bool {
	return i.roles == nil || slices.Contains(i.roles, auth.Role(who.Role))
}

var (
	logReaders  = []auth.Role{auth.Auditor, auth.Operator, auth.Administrator}
	userReaders = []auth.Role{auth.Auditor, auth.Administrator}
)

// menu has the sections of the console. A section links to its first page that the role may see.
var menu = []struct {
	title string
	items []menuItem
}{
	{"Overview", []menuItem{{title: "Status", path: "/"}, {title: "Wall display", path: "/wall"}}},
	{"Guests", []menuItem{{title: "Guests", path: "/guests", also: "several create import"}}},
	{"Hosts", []menuItem{{title: "Members", path: "/hosts", also: "join"}, {title: "Load", path: "/load"}, {title: "Placement", path: "/placement"}}},
	{"Storage", []menuItem{{title: "Capacity", path: "/storage"}, {title: "Images", path: "/images"}}},
	{"Networks", []menuItem{{title: "Networks", path: "/networks"}}},
	{"Backup", []menuItem{
		{title: "Restore points", path: "/backups", also: "restore"}, {title: "Policies and holds", path: "/backup-policies", also: "holds"},
		{title: "Sites", path: "/sites"}, {title: "Encryption keys", path: "/encryption"},
	}},
	{"Activity", []menuItem{
		{title: "Alarms", path: "/alarms"}, {title: "Incidents", path: "/incidents"},
		{title: "Tasks", path: "/tasks", roles: logReaders}, {title: "Events", path: "/events", roles: logReaders},
	}},
	{"Reports", []menuItem{
		{title: "Availability", path: "/reports"}, {title: "Sealed logs", path: "/seals", roles: logReaders},
		{title: "Support bundle", path: "/support", roles: api.CollectGuestData.Roles},
	}},
	{"Settings", []menuItem{
		{title: "Users", path: "/users", roles: userReaders}, {title: "Alert receivers", path: "/receivers", also: "new-receiver", roles: logReaders},
		{title: "Your account", path: "/account"},
	}},
	{"Manual", []menuItem{{title: "Manual", path: "/manual/README", also: "manual"}}},
}

// navigation returns the sections, and the pages of the one that contains path if it has several.
func navigation(path string, who caller) (sections, pages []tabLink) {
	segment, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	for _, s := range menu {
		var links []tabLink
		for _, i := range s.items {
			if i.shownTo(who) {
				links = append(links, tabLink{i.title, i.path, i.path == "/"+segment || slices.Contains(strings.Fields(i.also), segment)})
			}
		}
		current := slices.ContainsFunc(links, func(l tabLink) bool { return l.Current })
		sections = append(sections, tabLink{s.title, links[0].Path, current})
		if current && len(links) > 1 {
			pages = links
		}
	}
	return sections, pages
}
