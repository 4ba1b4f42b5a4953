package web

import (
	"regexp"
	"strings"
)

// contentsPage is the page of the manual that lists all others.
const contentsPage = "README"

type menuGroup struct {
	Title   string
	Entries []menuEntry
}

type menuEntry struct{ Title, Link, Purpose string }

var menuLine = regexp.MustCompile(`^- \[([^\]]+)\]\(([^)]+)\):? *(.*)`)

// parseMenu reads "## Group" headings, each followed by lines like "- [Title](page.md): purpose". It skips links that
// leave the manual.
func parseMenu(contents string) (menu []menuGroup) {
	group := ""
	for line := range strings.Lines(contents) {
		line = strings.TrimSpace(line)
		if title, is := strings.CutPrefix(line, "## "); is {
			group = title
		}
		m := menuLine.FindStringSubmatch(line)
		if m == nil || group == "" || manualPage(m[2]) == "" {
			continue
		}
		if len(menu) == 0 || menu[len(menu)-1].Title != group {
			menu = append(menu, menuGroup{Title: group})
		}
		last := &menu[len(menu)-1]
		last.Entries = append(last.Entries, menuEntry{m[1], manualPage(m[2]), m[3]})
	}
	return menu
}
