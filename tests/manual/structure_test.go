package manual

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/tests/manual/generated"
)

var (
	settingsTable = regexp.MustCompile(`(?m)^\| setting \| values \| default \| meaning \|\n(\|.*\n)+`)
	tableRule     = regexp.MustCompile(`^\s*\|( *:?-+:? *\|)+$`)
	emptyCell     = regexp.MustCompile(`\|\s*\|`)
	indexEntry    = regexp.MustCompile(`(?m)^- \[[^]]+\]\(([a-z-]+\.md)\): \S`)
	testName      = regexp.MustCompile(`\b(Test|Benchmark|Fuzz)[A-Z]\w+`)
	testCommand   = regexp.MustCompile(`\bgo test\b|_test\.go\b`)
)

// handWritten returns the pages under docs/ without their generated parts.
func handWritten(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for name, text := range files(t, ".md") {
		if strings.HasPrefix(name, "docs/") {
			text, _, _ = strings.Cut(text, "<!-- generated") // marks the rest of a page
			pages[name] = settingsTable.ReplaceAllString(generated.Strip(text), "")
		}
	}
	return pages
}

func TestTableColumnsHaveHeadings(t *testing.T) {
	tables := 0
	for name, text := range files(t, ".md") {
		previous := ""
		for _, line := range prose(text) {
			if tableRule.MatchString(line) {
				tables++
				if emptyCell.MatchString(previous) {
					t.Errorf("%s: a column has no heading: %s", name, previous)
				}
			}
			previous = line
		}
	}
	if tables < 100 {
		t.Errorf("only %d tables were found", tables)
	}
}

// The web console builds its menu from the index.
func TestIndexListsEveryPageOnce(t *testing.T) {
	const index = "docs/README.md"
	pages := files(t, ".md")
	listed := map[string]int{}
	for _, m := range indexEntry.FindAllStringSubmatch(pages[index], -1) {
		listed["docs/"+m[1]]++
	}
	for name := range pages {
		if path.Dir(name) == "docs" && name != index && listed[name] != 1 {
			t.Errorf("%s lists %s %d times, want once", index, name, listed[name])
		}
	}
	if !slices.Contains(linksOf(pages["README.md"]), index) {
		t.Errorf("README.md does not link to %s", index)
	}
}

func TestOnlyOnePageNamesTests(t *testing.T) {
	const tested = "docs/tested.md"
	pages := handWritten(t)
	pages["README.md"] = files(t, "README.md")["README.md"]
	for name, text := range pages {
		found := slices.Concat(testName.FindAllString(text, -1), testCommand.FindAllString(text, -1))
		if name != tested && len(found) > 0 {
			t.Errorf("%s mentions %q: move that to %s", name, found, tested)
		}
	}
	missing := testName.FindAllString(pages[tested], -1)
	for _, source := range files(t, "_test.go") {
		missing = slices.DeleteFunc(missing, func(name string) bool { return strings.Contains(source, "\nfunc "+name+"(") })
	}
	if len(missing) > 0 {
		t.Errorf("%s names tests that do not exist: %q", tested, missing)
	}
}

// Old members, sent alerts and installed monitoring rules keep their links, so lines are only ever added to the list.
func TestReleasedLinksResolve(t *testing.T) {
	const list = "testdata/released-links.txt"
	data, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	anchors := map[string][]string{}
	for name, text := range files(t, ".md") {
		anchors[name] = headings(text)
	}
	links := strings.Fields(string(data))
	for _, link := range links {
		if why := broken("docs/README.md", link, anchors); why != "" {
			t.Errorf(`%s: keep the page, and put <a id="OLD"></a> below a renamed heading`, why)
		}
	}
	for code, link := range alarms.Manuals() {
		if !slices.Contains(links, link) {
			t.Errorf("add %s, the link of alarm %s, to %s", link, code, list)
		}
	}
}
