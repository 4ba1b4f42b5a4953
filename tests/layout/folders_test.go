package layout

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The folders of the control plane stand in a table of DEVELOPING.md. Each knows only of those above it, and the table has every package.
func TestFoldersOfTheClusterAreInOrder(t *testing.T) {
	page, err := os.ReadFile("../../DEVELOPING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| folder of `cluster` |")
	table, _, _ = strings.Cut(table, "\n\n")
	var order []string
	listed, there := map[string]bool{}, map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z]+)` \\| (.*?) \\|").FindAllStringSubmatch(table, -1) {
		order = append(order, row[1])
		for _, name := range strings.Split(row[2], ", ") {
			if name = strings.Trim(name, "`"); name != row[1] {
				name = path.Join(row[1], name)
			}
			listed[name] = true
		}
	}
	folder := func(p string) string {
		name, _, _ := strings.Cut(p, "/")
		return name
	}
	for at, p := range list(t) {
		name, ok := strings.CutPrefix(at, module+"cluster/")
		if !ok {
			continue
		}
		there[name] = true
		if strings.Count(name, "/") < 2 && !listed[name] && !strings.HasSuffix(name, "test") { // doubles for tests need no place
			t.Errorf("cluster/%s is not in the table of DEVELOPING.md", name)
		}
		for _, other := range p.Imports {
			if other, ok := strings.CutPrefix(other, module+"cluster/"); ok && slices.Index(order, folder(other)) > slices.Index(order, folder(name)) {
				t.Errorf("cluster/%s imports cluster/%s, whose folder stands below its own in DEVELOPING.md", name, other)
			}
		}
	}
	for name := range listed {
		if !there[name] {
			t.Errorf("DEVELOPING.md has cluster/%s, which is not there", name)
		}
	}
}
