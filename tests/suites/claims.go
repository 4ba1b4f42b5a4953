package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
)

const claimsFile = "docs/tested.md"

var (
	// claimRow is a table row that ends with its tests and their status.
	claimRow = regexp.MustCompile("(?m)^(\\|.*\\| (`[^|\\n]*)\\|)[^|\\n]*\\|$")
	quoted   = regexp.MustCompile("`([^`]+)`")
)

// updateClaims rewrites the last column of the tables in claimsFile, if there is such a file.
func (l *list) updateClaims(passes map[string]pass) error {
	page, err := os.ReadFile(claimsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return os.WriteFile(claimsFile, []byte(l.withStatus(string(page), passes)), 0o644)
}

func (l *list) withStatus(page string, passes map[string]pass) string {
	return claimRow.ReplaceAllStringFunc(page, func(row string) string {
		cells := claimRow.FindStringSubmatch(row)
		return cells[1] + " " + l.claimStatus(cells[2], passes) + " |"
	})
}

// claimStatus is the commit of the oldest pass among the named tests and jobs, unless one has failed or has no pass.
func (l *list) claimStatus(names string, passes map[string]pass) string {
	var all []pass
	for _, m := range quoted.FindAllStringSubmatch(names, -1) {
		all = append(all, passes[l.jobOf(m[1])])
	}
	if slices.ContainsFunc(all, func(p pass) bool { return p.commit == revoked }) {
		return "**failed**"
	}
	oldest := slices.MinFunc(all, func(a, b pass) int { return a.at.Compare(b.at) })
	return cmp.Or(oldest.commit, "**none**")
}

// jobOf returns the job of that name, or the one that runs the test of that name. A shard does not count: it can pass with the test skipped.
func (l *list) jobOf(name string) string {
	named := func(e entry) bool { return e.name == name }
	for _, j := range l.jobs {
		if j.name == name || j.shards == 0 && slices.ContainsFunc(j.entries, named) {
			return j.name
		}
	}
	if slices.ContainsFunc(l.entries, named) { // listed, but in no job
		return ""
	}
	for t := range l.declared {
		if t.name != name {
			continue
		}
		for _, j := range l.jobs {
			if j.tier == core && j.owns(test{pkg: t.pkg}) {
				return j.name
			}
		}
		return "test"
	}
	return ""
}
