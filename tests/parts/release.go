package parts

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Release builds the packages of a version from a binary, and returns their directory. root is the repository's root.
// With a key, the result is a package repository.
func Release(t testing.TB, root, binary, version, key string) string {
	t.Helper()
	dist := filepath.Join(t.TempDir(), "dist")
	cmd := exec.Command("packaging/release.sh")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "PROGRAM="+binary, "VERSION="+version, "DIST="+dist, "MAINTAINER=Nobody <nobody@example.org>", "KEY="+key)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make the packages of %s: %v\n%s", version, err, out)
	}
	return dist
}

// File is the only one in a directory of which the name has this pattern.
func File(t testing.TB, dir, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s in %s: %q, %v", pattern, dir, found, err)
	}
	return found[0]
}
