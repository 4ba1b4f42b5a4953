package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	span       = regexp.MustCompile("`([^`]+)`")
	makeGoal   = regexp.MustCompile(`^([A-Z_]+=\S+ )*make ((-\S+ |[A-Z_]+=\S+ )*)([a-z][a-z0-9-]*)`)
	goTest     = regexp.MustCompile(`^([A-Z_]+=\S+ )*go test .*?(\./\S+)`)
	goTestName = regexp.MustCompile(`-(run|bench) '?\^?([A-Za-z]\w*)`)
	goalSyntax = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*(?: [a-z][a-z0-9-]*)*):`)
)

// Pages name goals of the Makefile, and tests with their packages: those that there are.
func TestShownGoalsAndTestsExist(t *testing.T) {
	made, tested := 0, 0
	makefiles := files(t, "Makefile")
	for name, text := range files(t, ".md") {
		// A folder with a Makefile of its own means that one.
		goals := goalsOf(makefiles["Makefile"] + makefiles[filepath.Join(filepath.Dir(name), "Makefile")])
		var lines []string
		for _, block := range blocks(text) {
			lines = append(lines, block...)
		}
		for _, l := range prose(text) {
			for _, m := range span.FindAllStringSubmatch(l, -1) {
				lines = append(lines, m[1])
			}
		}
		for _, l := range lines {
			if m := makeGoal.FindStringSubmatch(l); m != nil {
				if made++; !goals[m[4]] {
					t.Errorf("%s: `%s`: the Makefile has no %s", name, l, m[4])
				}
			}
			if m := goTest.FindStringSubmatch(l); m != nil {
				tested++
				if why := untested(t, m[2], l); why != "" {
					t.Errorf("%s: `%s`: %s", name, l, why)
				}
			}
		}
	}
	if made < 10 || tested < 2 {
		t.Errorf("only %d goals and %d tests were found", made, tested)
	}
}

func goalsOf(makefile string) map[string]bool {
	goals := map[string]bool{}
	for _, m := range goalSyntax.FindAllStringSubmatch(makefile, -1) {
		for g := range strings.FieldsSeq(m[1]) {
			goals[g] = true
		}
	}
	return goals
}

// untested returns why a `go test` would run nothing, or "" if it runs something.
func untested(t *testing.T, pkg, line string) string {
	pkg, all := strings.CutSuffix(pkg, "/...")
	tests, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	if len(tests) == 0 && !all {
		return "there are no tests in " + pkg
	}
	for _, m := range goTestName.FindAllStringSubmatch(line, -1) {
		found := all
		for _, f := range tests {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			begin := "func Test"
			if m[1] == "bench" {
				begin = "func Benchmark"
			}
			for l := range strings.SplitSeq(string(b), "\n") {
				found = found || strings.HasPrefix(l, begin) && strings.Contains(l, m[2])
			}
		}
		if !found {
			return pkg + " has no " + m[2]
		}
	}
	return ""
}
