// Package release maps release numbers to commits. Both are recorded only in releases.txt, one release per line, newest
// first. version.sh derives the version of a build from the same file.
package release

import (
	_ "embed"
	"strings"
)

//go:embed releases.txt
var table string

// Release is a published version.
type Release struct {
	Number string // like 0.3.0
	Commit string // the full hash
}

// All returns the releases, newest first.
func All() (all []Release) {
	for line := range strings.Lines(table) {
		number, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		all = append(all, Release{number, commit})
	}
	return all
}

// Latest returns the newest release.
func Latest() Release { return All()[0] }

// Find looks a release up by its number, or by its commit hash of at least seven digits.
func Find(version string) (Release, bool) {
	for _, r := range All() {
		if version == r.Number || len(version) >= 7 && strings.HasPrefix(r.Commit, version) {
			return r, true
		}
	}
	return Release{}, false
}

// Name returns the release number for a version that a member reports: binaries up to 0.3.0 report their commit hash.
// Any other version is returned unchanged.
func Name(version string) string {
	if r, ok := Find(version); ok {
		return r.Number
	}
	return version
}
