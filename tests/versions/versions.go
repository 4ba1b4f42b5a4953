// Package versions builds the released version from the repository's history, for tests in which members of it work together with members of
// this one.
package versions

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/internal/release"
)

// Released is the version before this one.
var Released = release.Latest()

// Version is the sources of a version, and what has been built from them.
type Version struct {
	Level   int // its consensus.Level
	sources string
	built   string // a directory

	building sync.Mutex // tests that run side by side share what is built
}

// Before is the version before this one.
func Before(t testing.TB) *Version {
	t.Helper()
	return Release(t, Released.Number)
}

// Release is a released version. The test is skipped where this copy of the repository lacks its history.
func Release(t testing.TB, number string) *Version {
	t.Helper()
	r, ok := release.Find(number)
	if !ok {
		t.Fatalf("there is no release %s", number)
	}
	if testing.Short() {
		t.Skip("builds the version before this one")
	}
	if b, err := in(t, root(t), "git", "cat-file", "-e", r.Commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the history of this copy does not go back to release %s: %s", number, bytes.TrimSpace(b))
	}
	sources := t.TempDir()
	unpack := `git archive "$1" | tar -x -C "$2" --exclude=tests --exclude=testdata`
	if b, err := in(t, root(t), "sh", "-c", unpack, "sh", r.Commit, sources).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", number, err, b)
	}
	return newVersion(t, sources)
}

// Now is this version: the working tree.
func Now(t testing.TB) *Version {
	t.Helper()
	return newVersion(t, root(t))
}

func newVersion(t testing.TB, sources string) *Version {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(sources, "cluster/consensus/level.go"))
	found := regexp.MustCompile(`(?m)^const Level = (\d+)$`).FindSubmatch(b)
	if found == nil {
		t.Fatalf("no consensus.Level in %s: %v", sources, err)
	}
	level, _ := strconv.Atoi(string(found[1]))
	return &Version{Level: level, sources: sources, built: t.TempDir()}
}

// root is the working tree, which the package under test is a part of.
func root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("this test has to run in the working tree")
	return ""
}

// Pollux returns the binary that operators install.
func (v *Version) Pollux(t testing.TB) string {
	t.Helper()
	return v.build(t, "pollux", "-ldflags", "-s -w", "./cmd/pollux")
}

// Member returns a binary that runs a member's daemon and contains nothing else of pollux: testdata/member.go.txt.
func (v *Version) Member(t testing.TB) string {
	t.Helper()
	return v.Binary(t, "member")
}

// Binary builds testdata/NAME.go.txt against this version's packages.
func (v *Version) Binary(t testing.TB, name string) string {
	t.Helper()
	return v.build(t, name, "-ldflags", "-s -w", "-overlay", v.overlay(t, name), "./cluster/upgrade/"+name)
}

// build builds a binary, once for each Version.
func (v *Version) build(t testing.TB, name string, args ...string) string {
	t.Helper()
	v.building.Lock()
	defer v.building.Unlock()
	out := filepath.Join(v.built, name)
	if _, err := os.Stat(out); err == nil {
		return out
	}
	// Members that other tests run meanwhile have deadlines, and a build has none.
	c := in(t, v.sources, "nice", append([]string{"-n", "15", "go", "build", "-trimpath", "-buildvcs=false", "-o", out}, args...)...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if b, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build %s in %s: %v\n%s", name, v.sources, err, b)
	}
	return out
}

// overlay puts testdata among the sources. Those files are no package by themselves, hence their names.
func (v *Version) overlay(t testing.TB, name string) string {
	t.Helper()
	testdata := filepath.Join(root(t), "tests/versions/testdata")
	files := map[string]string{filepath.Join(v.sources, "cluster/upgrade", name, "main.go"): filepath.Join(testdata, name+".go.txt")}
	if name == "replay" { // only where it is needed: everything that imports consensus is compiled again
		files[filepath.Join(v.sources, "cluster/consensus/upgrade_parts.go")] = filepath.Join(testdata, "entries.go.txt")
	}
	b, err := json.Marshal(map[string]map[string]string{"Replace": files})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func in(t testing.TB, dir, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir = dir
	return c
}

// Run runs a command to completion and returns its output.
func Run(t testing.TB, stdin []byte, name string, args ...string) []byte {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	var wrong bytes.Buffer
	c.Stdin, c.Stderr = bytes.NewReader(stdin), &wrong
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", filepath.Base(name), args, err, &wrong)
	}
	return out
}
