// Package manual checks the documentation without running the product: links resolve, and messages are quoted as pollux
// prints them. The commands and configurations that the pages show are checked beside the command tree
// (cmd/pollux/manual_test.go).
package manual

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

const root = "../.."

// files are those of the repository whose name ends in one of the endings, by their path from the root.
func files(t *testing.T, endings ...string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && path != root && (strings.HasPrefix(e.Name(), ".") || e.Name() == "testdata" || e.Name() == "bin") {
			return filepath.SkipDir
		}
		if e.IsDir() || !slices.ContainsFunc(endings, func(s string) bool { return strings.HasSuffix(e.Name(), s) }) {
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		all[name] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestLinksLeadSomewhere(t *testing.T) {
	pages := files(t, ".md")
	anchors := map[string][]string{}
	links := 0
	for name, text := range pages {
		anchors[name] = headings(text)
	}
	for name, text := range pages {
		for _, link := range linksOf(text) {
			links++
			if why := broken(name, link, anchors); why != "" {
				t.Errorf("%s: the link %s: %s", name, link, why)
			}
		}
	}
	if links < 100 {
		t.Errorf("only %d links were found in %d pages", links, len(pages))
	}
}

var named = regexp.MustCompile(`\b(docs|tests|internal|server|tools|storage|vmm)/[A-Za-z0-9_/-]+\.md\b`)

func TestNamedPagesExist(t *testing.T) {
	found := 0
	for name, text := range files(t, ".go", ".html", ".sh", ".md", "Makefile") {
		if !strings.Contains(text, ".md") || strings.HasPrefix(name, filepath.Join("tests", "manual")) {
			continue
		}
		for _, page := range named.FindAllString(text, -1) {
			found++
			if _, err := os.Stat(filepath.Join(root, page)); err != nil {
				t.Errorf("%s names %s: %v", name, page, err)
			}
		}
	}
	if found == 0 {
		t.Error("no page is named anywhere")
	}
}

// The check itself finds what is wrong.
func TestBrokenLinksAreFound(t *testing.T) {
	anchors := map[string][]string{"docs/a.md": headings("# One `pollux x` two\n\n## Same\n\n    ## code\n\n## Same\n## [x](y.md), & z\n<a id=\"old\"></a>"), "README.md": nil}
	for link, good := range map[string]bool{
		"#one-pollux-x-two": true, "#same": true, "#same-1": true, "#same-2": false, "#code": false, "#x--z": true, "#old": true,
		"a.md#same": true, "../README.md": true, "README.md": false, "b.md": false, "https://example.org/x.md#y": true, "../tests": true,
	} {
		if why := broken("docs/a.md", link, anchors); (why == "") != good {
			t.Errorf("%s: %q", link, why)
		}
	}
	if got := linksOf("[a](b.md) `[c](d.md)`\n\n    [e](f.md)\n```\n[g](h.md)\n```\n- x\n[i](j.md#k)"); !slices.Equal(got, []string{"b.md", "j.md#k"}) {
		t.Errorf("links: %q", got)
	}
}

// broken returns what is wrong with a link on a page, or "" if nothing is. External links are not followed.
func broken(page, link string, anchors map[string][]string) string {
	if strings.Contains(link, "://") || strings.HasPrefix(link, "mailto:") {
		return ""
	}
	to, anchor, _ := strings.Cut(link, "#")
	target := page
	if to != "" {
		target = filepath.Join(filepath.Dir(page), to)
	}
	known, isPage := anchors[target]
	if !isPage {
		if _, err := os.Stat(filepath.Join(root, target)); err != nil || strings.HasSuffix(target, ".md") {
			return "there is no " + target
		}
	}
	if anchor != "" && !slices.Contains(known, anchor) {
		return fmt.Sprintf("%s has no heading for #%s", target, anchor)
	}
	return ""
}

var (
	code      = regexp.MustCompile("`[^`]*`")
	linkText  = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	anchorTag = regexp.MustCompile(`^<a id="([^"]+)"></a>$`)
	linkTo    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
)

func linksOf(text string) (all []string) {
	for _, l := range prose(text) {
		for _, m := range linkTo.FindAllStringSubmatch(code.ReplaceAllString(l, "`"), -1) {
			all = append(all, m[1])
		}
	}
	return all
}

// prose are a page's lines without blocks of code.
func prose(text string) (lines []string) {
	fenced := false
	for l := range strings.SplitSeq(text, "\n") {
		switch {
		case strings.HasPrefix(l, "```"):
			fenced = !fenced
		case !fenced && !strings.HasPrefix(l, "    "):
			lines = append(lines, l)
		}
	}
	return lines
}

// headings are the anchors that GitHub makes of a page's headings, and the explicit ones of renamed headings.
func headings(text string) (anchors []string) {
	seen := map[string]int{}
	for _, l := range prose(text) {
		if m := anchorTag.FindStringSubmatch(l); m != nil {
			anchors = append(anchors, m[1])
		}
		title := strings.TrimLeft(l, "#")
		if title == l || !strings.HasPrefix(title, " ") {
			continue
		}
		title = linkText.ReplaceAllString(strings.TrimSpace(title), "$1")
		anchor := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, title)
		if n := seen[anchor]; n > 0 {
			anchors = append(anchors, fmt.Sprintf("%s-%d", anchor, n))
		} else {
			anchors = append(anchors, anchor)
		}
		seen[anchor]++
	}
	return anchors
}

// blocks are a page's blocks of code, without their indentation and without empty lines.
func blocks(text string) (all [][]string) {
	var block []string
	end := func() {
		if len(block) > 0 {
			all = append(all, block)
		}
		block = nil
	}
	fenced := false
	for l := range strings.SplitSeq(text, "\n") {
		inner, indented := strings.CutPrefix(l, "    ")
		switch {
		case strings.HasPrefix(l, "```"):
			fenced = !fenced
			end()
		case strings.TrimSpace(l) == "": // a block goes on behind an empty line
		case fenced:
			block = append(block, l)
		case indented:
			block = append(block, inner)
		default:
			end()
		}
	}
	end()
	return all
}
