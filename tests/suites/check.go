package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

const module = "github.com/pollux-ha/pollux/"

// checkJob requires a pass for each test that the job lists. Release jobs accept no reason for a skip.
func (l *list) checkJob(j job, results string) error {
	return l.check(results, func(t test) bool { return j.owns(t) && (j.tier == release || !l.excused(t)) })
}

// checkUnlisted requires a pass in the core jobs' results for each test that no job lists.
func (l *list) checkUnlisted(results string) error {
	return l.check(results, func(t test) bool {
		return !l.excused(t) && !slices.ContainsFunc(l.jobs, func(j job) bool { return j.owns(t) })
	})
}

func (l *list) excused(t test) bool {
	return slices.ContainsFunc(l.entries, func(e entry) bool { return e.reason != "" && (e.test == t || e.test == t.topLevel()) })
}

// check looks for required tests without a pass, among those in the source and the subtests in the results that tests/report writes.
func (l *list) check(results string, required func(test) bool) error {
	expected, passed := maps.Clone(l.declared), make(map[test]bool)
	for line := range strings.Lines(results) {
		fields := strings.Fields(line)
		if len(fields) != 3 {
			return fmt.Errorf("result %q: expected a verdict, a package and a test", line)
		}
		t := test{strings.TrimPrefix(fields[1], module), fields[2]}
		expected[t] = true
		if fields[0] == "pass" {
			passed[t] = true
		}
	}
	var missing []string
	for t := range expected {
		if !passed[t] && required(t) {
			missing = append(missing, t.String())
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("these tests did not pass. In %s, list them in a job that can run them, or with a reason:\n%s", listFile, strings.Join(missing, "\n"))
	}
	return nil
}
