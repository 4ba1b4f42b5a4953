package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const module = "github.com/pollux-ha/pollux/"

// check wants a pass or a reason for every declared test, and for every subtest that was skipped somewhere.
func check(declared map[test]bool, entries []entry, results string, out io.Writer) error {
	expected, passed := maps.Clone(declared), make(map[test]bool)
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
	var excused, missing []string
	for t := range expected {
		if passed[t] {
			continue
		}
		i := slices.IndexFunc(entries, func(e entry) bool { return e.reason != "" && (e.test == t || e.test == t.topLevel()) })
		if i < 0 {
			missing = append(missing, t.String())
		} else {
			excused = append(excused, fmt.Sprintf("not run: [%s] %s: %s\n", entries[i].suite, t, entries[i].reason))
		}
	}
	slices.Sort(excused)
	fmt.Fprintf(out, "%s%d passed, %d not run for a listed reason\n", strings.Join(excused, ""), len(passed), len(excused))
	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("these tests have passed in no step. Run them in CI, or list them with a reason in %s:\n%s", listFile, strings.Join(missing, "\n"))
	}
	return nil
}
