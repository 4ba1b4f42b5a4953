package layout

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus"
)

// Code that exists only for older members is marked as such (see consensus.Level), and is removed when they are no
// longer supported.
func TestNoObsoleteCompatibilityCode(t *testing.T) {
	due, early := keptIn(t, "../..", consensus.MinLevel, consensus.Level)
	if len(due) > 0 {
		t.Errorf("All members are of level %d or above. Remove what these %d places have for those below:\n%s", consensus.MinLevel, len(due), strings.Join(due, "\n"))
	}
	if len(early) > 0 {
		t.Errorf("It is not yet known when these %d places are due: this binary is at level %d. Raise consensus.Level:\n%s", len(early), consensus.Level, strings.Join(early, "\n"))
	}
}

func TestKeptForOlderMembersIsFound(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("a/a.go", "package a\n\n// Until level 2: one.\nvar b int // until level 3\n\n// Stored before level 1: another.\n")
	write("a/page.html", "{{/* until level 4 */}}")
	write("a/a_test.go", "// Until level 1.")
	write("tests/b.go", "// Until level 1.")
	for _, c := range []struct {
		oldest, newest int
		due, early     []string
	}{
		{1, 4, nil, nil},
		{2, 4, []string{"a/a.go:3: until level 2"}, nil},
		{3, 3, []string{"a/a.go:3: until level 2", "a/a.go:4: until level 3"}, []string{"a/page.html:1: until level 4"}},
	} {
		due, early := keptIn(t, root, c.oldest, c.newest)
		if !slices.Equal(due, c.due) || !slices.Equal(early, c.early) {
			t.Errorf("levels %d to %d: due %q, early %q", c.oldest, c.newest, due, early)
		}
	}
}

var untilLevel = regexp.MustCompile(`(?i)\buntil level ([0-9]+)`)

// keptIn lists what the product has for members below the oldest level that there is, and below one that there is not yet.
func keptIn(t *testing.T, root string, oldest, newest int) (due, early []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && (path == filepath.Join(root, "tests") || path != root && strings.HasPrefix(e.Name(), ".") || e.Name() == "testdata") {
			return filepath.SkipDir
		}
		if !slices.Contains([]string{".go", ".html", ".js", ".sh"}, filepath.Ext(path)) || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		for i, line := range strings.Split(string(text), "\n") {
			for _, m := range untilLevel.FindAllStringSubmatch(line, -1) {
				level, err := strconv.Atoi(m[1])
				if err != nil {
					return err
				}
				at := fmt.Sprintf("%s:%d: until level %d", name, i+1, level)
				if level <= oldest {
					due = append(due, at)
				}
				if level > newest {
					early = append(early, at)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return due, early
}
