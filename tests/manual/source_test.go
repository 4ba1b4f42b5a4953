package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// inSource is a file or folder of the source, and functions that are named behind a file.
	inSource = regexp.MustCompile("`([a-z0-9]+(?:/[A-Za-z0-9_.*-]+)+)`(?: \\(((?:`\\w+`(?:, )?)+)\\))?")
	function = regexp.MustCompile("`(\\w+)`")
)

// The map of the source names files, folders and functions that are there.
func TestTheMapIsTheSource(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	if words := len(strings.Fields(string(b))); words > 3000 {
		t.Errorf("ARCHITECTURE.md has %d words, and may have 3,000: move details beside their code", words)
	}
	guide, err := os.ReadFile(filepath.Join(root, "DEVELOPING.md"))
	if err != nil {
		t.Fatal(err)
	}
	tests, err := os.ReadFile(filepath.Join(root, "tests/README.md"))
	if err != nil {
		t.Fatal(err)
	}
	if len(guide) > 12_000 {
		t.Errorf("DEVELOPING.md has %d bytes, and may have 12,000: move details beside their code", len(guide))
	}
	pages := string(b) + string(guide)
	for _, dir := range []string{"cluster", "dataplane", "lockstep", "replica", "server", "vmm"} {
		notes, err := os.ReadFile(filepath.Join(root, dir, "README.md"))
		if err != nil {
			t.Fatal(err)
		}
		pages += string(notes)
	}
	_, folders, _ := strings.Cut(string(tests), "\n## Folders\n")
	wrong, places, functions := lostPlaces(pages+folders, func(path string) (string, bool) {
		found, err := filepath.Glob(filepath.Join(root, path))
		if err != nil || len(found) == 0 {
			return "", false
		}
		text, _ := os.ReadFile(found[0]) // a folder has none
		return string(text), true
	})
	for _, w := range wrong {
		t.Errorf("ARCHITECTURE.md, DEVELOPING.md or a README.md: %s", w)
	}
	if places < 100 || functions < 50 {
		t.Errorf("only %d places and %d functions were found", places, functions)
	}
}

func TestLostPlacesAreFound(t *testing.T) {
	wrong, places, functions := lostPlaces("`a/b.go` (`F`, `g`, `H`), `a/c.go`, `a/d`, `-x/y`, `z`", func(path string) (string, bool) {
		return "func F() {}\nfunc (t *T) g(int) {}\n// func H\n", path != "a/c.go"
	})
	if got := strings.Join(wrong, "; "); got != "a/b.go has no function H; there is no a/c.go" || places != 3 || functions != 3 {
		t.Errorf("%s; %d places, %d functions", got, places, functions)
	}
}

// lostPlaces returns a text's references to source locations that do not exist.
func lostPlaces(text string, read func(path string) (text string, exists bool)) (wrong []string, places, functions int) {
	for _, m := range inSource.FindAllStringSubmatch(text, -1) {
		places++
		source, exists := read(m[1])
		if !exists {
			wrong = append(wrong, "there is no "+m[1])
			continue
		}
		if !strings.HasSuffix(m[1], ".go") {
			continue
		}
		for _, f := range function.FindAllStringSubmatch(m[2], -1) {
			functions++
			if !regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + f[1] + `[\[(]`).MatchString(source) {
				wrong = append(wrong, m[1]+" has no function "+f[1])
			}
		}
	}
	return wrong, places, functions
}
