package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Lines of `go test -v`.
var (
	currentLine = regexp.MustCompile(`^=== (?:RUN|CONT|NAME) +(\S+)`)
	messageLine = regexp.MustCompile(`^    \S+\.go:\d+: (.*)`)
	verdictLine = regexp.MustCompile(`^ *--- (PASS|SKIP): (\S+)`)
)

// adoptVerdicts repeats in t the verdicts of a run of the same test in another process, which has exited with 0. That
// exit code does not distinguish a pass from a skip.
func adoptVerdicts(t *testing.T, output string) {
	t.Helper()
	reasons := make(map[string]string)
	var current, own string
	for line := range strings.Lines(output) {
		if m := currentLine.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if m := messageLine.FindStringSubmatch(line); m != nil {
			if !strings.HasPrefix(reasons[current], "needs ") { // cleanups may log after the skip
				reasons[current] = m[1]
			}
		} else if m := verdictLine.FindStringSubmatch(line); m != nil {
			if m[2] == t.Name() {
				own = m[1]
			} else if name, ok := strings.CutPrefix(m[2], t.Name()+"/"); ok {
				t.Run(name, func(t *testing.T) {
					if m[1] == "SKIP" {
						t.Skip(reasons[m[2]])
					}
				})
			}
		}
	}
	switch own {
	case "":
		t.Error("the test did not run in its session")
	case "SKIP":
		t.Skip(reasons[t.Name()])
	}
}

// This test runs itself, to see from outside what is reported of skips in a session.
func TestSkipsInASessionAreReported(t *testing.T) {
	const variable = "POLLUX_E2E_SKIP_EXAMPLE"
	if os.Getenv(variable) != "" {
		if sessionOfMachines(t) {
			t.Run("passes", func(*testing.T) {})
			t.Run("skips", func(t *testing.T) { t.Skip("too slow") })
			t.Cleanup(func() { t.Log("cleaned up") })
			t.Skip("needs a tape drive")
		}
		return
	}
	needRoot(t, "namespaces")
	builtBinary(t)
	t.Setenv(variable, "1")
	out := run(t, "", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v").done(t)
	for _, want := range []string{`--- SKIP: \w+ `, `    --- PASS: \w+/passes `, `    --- SKIP: \w+/skips `, `    \S+ too slow`, `    \S+ needs a tape drive`} {
		if !regexp.MustCompile(`(?m)^` + want).MatchString(out) {
			t.Errorf("no line matches %q:\n%s", want, out)
		}
	}
}
