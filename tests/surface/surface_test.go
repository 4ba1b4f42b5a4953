package surface

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/internal/release"
)

// The working tree has every route, exported name, JSON key and configuration key of the releases.
// TestCommandsStay in cmd/pollux checks commands and flags.
func TestPromisesAreKept(t *testing.T) {
	now, err := Read("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range release.All() {
		if r.Number == "0.1.0" {
			continue // the lists begin with 0.2.0
		}
		check := func(file string, now []string, compare func(released, now []string) []string) {
			b, err := os.ReadFile(filepath.Join("testdata", r.Number, file))
			if err != nil {
				t.Fatalf("%v: run `go run ./tests/surface/cmd/pollux-surface %s`", err, r.Number)
			}
			for _, broken := range compare(strings.Split(strings.TrimSpace(string(b)), "\n"), now) {
				if !slices.Contains(removed, broken) {
					t.Errorf("incompatible with %s/%s: %s", r.Number, file, broken)
				}
			}
		}
		check("routes.txt", now.Routes, MissingLines)
		check("json.txt", now.JSON, BrokenKeys)
		check("config.txt", now.Config, BrokenKeys)
	}
}

// Other modules can't name a type under internal/, so none may be reachable from what console and audit export.
func TestNoInternalTypeIsExposed(t *testing.T) {
	tree, err := load("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range publicPackages {
		pkg, err := tree.importer.Import(module + name)
		if err != nil {
			t.Fatal(err)
		}
		for o, path := range exposed(pkg, true) {
			if strings.HasPrefix(o.Pkg().Path(), module+"internal/") {
				t.Errorf("%s exposes %s", path, o.Type())
			}
		}
	}
}

// removed are Go types that no request or response contained, and that the manual never showed. The changelog lists them.
var removed = []string{"console Caller is gone", "console Door is gone", "console View is gone"}
