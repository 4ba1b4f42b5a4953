package mutants

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const root = "../.."

// Every mistake changes text that exists, and names tests that exist.
func TestListIsTrue(t *testing.T) {
	all := make(map[int]Mutant)
	for i, m := range All() {
		all[i+1] = m
		if (m.Harmless == "") == (m.Package == "" || m.Run == "") {
			t.Errorf("%q: needs either a test that finds it, or a reason why none has to", m.Name)
		}
		if m.Harmless == "" && !hasTest(t, m) {
			t.Errorf("%q: %s has no test that matches %s", m.Name, m.Package, m.Run)
		}
	}
	if _, err := overlay(root, t.TempDir(), all); err != nil {
		t.Error(err)
	}
}

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

func hasTest(t *testing.T, m Mutant) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, m.Package, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	wanted := regexp.MustCompile(m.Run)
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range testName.FindAllStringSubmatch(string(b), -1) {
			if wanted.MatchString(name[1]) {
				return true
			}
		}
	}
	return false
}

// small is a module with a function, and tests that see less than they should.
var small = map[string]string{
	"go.mod":     "module small\n\ngo 1.26\n",
	"sum/sum.go": "package sum\n\nfunc Sum(a, b int) int {\n\tn := a\n\tn += b\n\treturn n\n}\n",
	"sum/sum_test.go": `package sum

import "testing"

func TestSum(t *testing.T) {
	if Sum(2, 0) != 2 {
		t.Error("wrong")
	}
}

func TestWrong(t *testing.T) { t.Error("whatever") }

func TestSkipped(t *testing.T) { t.Skip("needs a sum") }
`,
}

// The result for each mistake is correct, and no meaningless result is reported.
func TestRun(t *testing.T) {
	dir := t.TempDir()
	for name, text := range small {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mistake := func(there, wrong, run string) Mutant {
		return Mutant{Name: wrong, File: "sum/sum.go", There: there, Wrong: wrong, Package: "./sum", Run: run}
	}
	found, missed := mistake("n := a", "n := a\n\tif mistaken {\n\t\tn++\n\t}", "^TestSum$"), mistake("n += b", "if !mistaken {\n\t\tn += b\n\t}", "^TestSum$")
	by := make(map[int]string)
	err := Run(t.Context(), dir, map[int]Mutant{3: found, 8: missed}, 2, func(r Result) { by[r.Number] = r.By })
	if err != nil || len(by) != 2 || by[3] != "TestSum" || by[8] != "" {
		t.Errorf("found by %v, %v", by, err)
	}
	for _, c := range []struct {
		mistakes []Mutant
		wantText []string
	}{
		{[]Mutant{mistake("n += a", "mistaken", "^TestSum$")}, []string{"not in sum/sum.go any more"}},
		{[]Mutant{mistake("n", "mistaken", "^TestSum$")}, []string{"several times"}},
		{[]Mutant{mistake("n += b", "n -= b", "^TestSum$")}, []string{"at work always"}},
		{[]Mutant{found, mistake("n := a\n\tn += b", "mistaken", "^TestSum$")}, []string{"change the same text"}},
		{[]Mutant{found, mistake("n += b", "n += b + mistaken", "^TestSum$")}, []string{`"n += b + mistaken" does not compile`}},
		{
			[]Mutant{mistake("n := a", found.Wrong, "^TestWrong$"), mistake("n += b", missed.Wrong, "^TestSkipped$"), mistake("return n", "return n // mistaken", "^TestNothing$")},
			[]string{"the unchanged tree fails TestWrong", "^TestSkipped$ of ./sum finds nothing", "^TestNothing$ of ./sum finds nothing"},
		},
	} {
		all := make(map[int]Mutant)
		for i, m := range c.mistakes {
			all[i+1] = m
		}
		err := Run(t.Context(), dir, all, 2, func(r Result) { t.Errorf("an answer for %q: %+v", r.Mutant.Name, r) })
		for _, wantText := range c.wantText {
			if err == nil || !strings.Contains(err.Error(), wantText) {
				t.Errorf("%v, want %q", err, wantText)
			}
		}
	}
}
