package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/semver"
)

func TestTableIsWellFormed(t *testing.T) {
	syntax := regexp.MustCompile(`^\d+\.\d+\.\d+ [0-9a-f]{40}$`)
	all := All()
	for i, r := range all {
		if !syntax.MatchString(r.Number+" "+r.Commit) || i > 0 && semver.Compare("v"+all[i-1].Number, "v"+r.Number) <= 0 {
			t.Errorf("line %d is %+v: want a number and a full hash, newest first", i+1, r)
		}
	}
}

func TestName(t *testing.T) {
	for version, want := range map[string]string{
		"96bd3482": "0.3.0", "a5a6bb21": "0.2.0", "bb233d4": "0.1.0", "0.3.0": "0.3.0",
		"96bd3482-dirty": "96bd3482-dirty", "0.3.0+1.g0123abcd": "0.3.0+1.g0123abcd", "9": "9", "": "",
	} {
		if got := Name(version); got != want {
			t.Errorf("%q: %q, want %q", version, got, want)
		}
	}
}

func TestBuildsSortAfterTheRelease(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "internal/release"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	sh := func(script string) string {
		t.Helper()
		c := exec.CommandContext(t.Context(), "sh", "-ec", script)
		c.Dir, c.Env = dir, []string{"PATH=" + os.Getenv("PATH")}
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	const commit = "git add .; git -c user.name=n -c user.email=n@example.org commit -qm m"
	previous := "0.3.0"
	for _, step := range []struct{ script, want string }{
		{"echo 0.3.0 96bd3482 >internal/release/releases.txt", `0\.dev`},
		{"git init -q; " + commit, `0\.g[0-9a-f]{8}`},
		{"echo 0.3.0 $(git rev-parse HEAD) >internal/release/releases.txt; " + commit, `1\.g[0-9a-f]{8}`},
		{"echo >>internal/release/release.go", `1\.g[0-9a-f]{8}\.dirty`},
		{commit, `2\.g[0-9a-f]{8}`},
	} {
		sh(step.script)
		got := sh("sh internal/release/version.sh")
		if !regexp.MustCompile(`^0\.3\.0\+` + step.want + `$`).MatchString(got) {
			t.Fatalf("after %s: %s, want 0.3.0+%s", step.script, got, step.want)
		}
		for _, relation := range []string{"gt " + previous, "gt 0.0.1757+g96bd3482", "lt 0.3.1"} {
			sh("dpkg --compare-versions " + got + " " + relation)
		}
		previous = got
	}
}
