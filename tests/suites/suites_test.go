package main

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// exampleModule has the tests a/TestA, a/FuzzA and b/TestB.
func exampleModule(list string) fstest.MapFS {
	return fstest.MapFS{
		listFile:               {Data: []byte(list)},
		"a/a_test.go":          {Data: []byte("package a\nfunc TestA()\nfunc FuzzA()\nfunc TestMain()\nfunc Testify()\nconst s = `\nfunc TestInAString()`")},
		"a/testdata/x_test.go": {Data: []byte("package x\nfunc TestX()")},
		".cache/x_test.go":     {Data: []byte("package x\nfunc TestX()")},
		"b/b_test.go":          {Data: []byte("//go:build never\npackage b\nfunc TestB()")},
	}
}

// suites runs the command on the example module, and returns its output and error.
func suites(list string, args ...string) (string, error) {
	var out strings.Builder
	err := run(exampleModule(list), args, &out)
	return out.String(), err
}

func TestSelection(t *testing.T) {
	const list = "# comment\r\n[one]\r\nb TestB: a reason\r\n\r\n[two]\r\na TestA FuzzA\r\n"
	const job = "[j]\nqueue = true\ntime = 1m\n"
	for _, c := range []struct{ list, args, want string }{
		{list, "run one two", "-run=^(TestB|TestA|FuzzA)$ ./b ./a\n"},
		{list, "skip one", "-skip=^(TestB)$\n"},
		{list, "run one three", "no tests in [three]"},
		{"[one]\na TestB", "run one", "suites.txt:2: a has no TestB"},
		{"a TestA", "run one", "suites.txt:1: expected"},
		{"[one]\na", "run one", "suites.txt:2: expected a package and its tests"},
		{"\ufeff[one]\na TestA\n[rest]\na *", "run rest", "-run=^(FuzzA)$ ./a\n"},
		{"[one]\nc *", "run one", "c has no further tests"},
		{job + "split = test\na *", "run j/TestA", "-run=^(TestA)$ ./a\n"},
		{job + "split = line\n./a/... ./b\nb TestB", "run j/a", "-run=^(.*)$ ./a/... ./b\n"},
		{job + "split = line\n./a/...\n./b", "packages j/b", "./b\n"},
		{job + "split = line\na TestA\na FuzzA", "run j", "two jobs are named j/a"},
		{job + "split = 2\n./a ./b", "run j/1", "-run=^(FuzzA|TestB)$ ./a ./b\n"},
		{job + "split = 2\n./a ./b", "run j/2", "-run=^(TestA)$ ./a\n"},
		{job + "split = 3\n./a", "run j", "split exceeds the number of tests"},
		{job + "split = 0\n./a", "run j", "split must be"},
		{job + "dirs = gone", "run j", "correct or remove the directory"},
		{job + "load = 101", "run j", "suites.txt:4: load must be"},
		{job + "dir = a", "run j", `unknown setting "dir"`},
		{job, "run j", "needs dirs or tests"},
		{"[j]\ntime = 1m\na TestA", "run j", "needs both a command and a time"},
		{job + "a TestA", "check -minutes -1", "MINUTES must be"},
		{job + "a TestA", "check -jobs other", `no job of this check matches "other"`},
	} {
		if got := fmt.Sprint(suites(c.list, strings.Fields(c.args)...)); !strings.Contains(got, c.want) {
			t.Errorf("%s with %q: %q, want %q", c.args, c.list, got, c.want)
		}
	}
}

func TestEveryTestPassesOrHasAReason(t *testing.T) {
	for name, c := range map[string]struct{ list, results, missing string }{
		"passed":                     {"", "pass b TestB\n", ""},
		"passed in another step":     {"", "skip b TestB\npass b TestB\nskip b TestB\n", ""},
		"never started":              {"", "", "b TestB"},
		"skipped":                    {"", "skip b TestB\n", "b TestB"},
		"same name, other package":   {"", "pass a TestB\n", "b TestB"},
		"listed with a reason":       {"[x]\nb TestB: too long", "", ""},
		"only repeated by a shard":   {"[x]\nqueue = true\ntime = 1m\nsplit = 1\n./b", "skip b TestB\n", "b TestB"},
		"left to a queued job":       {"[x]\nqueue = true\ntime = 1m\nb *", "skip b TestB\n", ""},
		"only its package is queued": {"[x]\nqueue = true\ntime = 1m\n./b", "skip b TestB\n", "b TestB"},
		"listed without one":         {"[x]\nb TestB:", "", "b TestB"},
		"skipped subtest":            {"[x]\nb TestB/one: why", "skip b TestB/one\nskip b TestB/two\npass b TestB\n", "b TestB/two"},
		"only a subtest is listed":   {"[x]\nb TestB/one: why", "", "b TestB"},
	} {
		l, err := readList(exampleModule(c.list))
		if err != nil {
			t.Fatal(err)
		}
		err = l.checkUnlisted("pass " + module + "a TestA\npass a FuzzA\n" + c.results)
		if _, missing, _ := strings.Cut(fmt.Sprint(err), "\n"); missing != c.missing || (err == nil) != (c.missing == "") {
			t.Errorf("%s: %v, want %q to be missing", name, err, c.missing)
		}
	}
}

func TestTestFilesAffectOnlyJobsThatRunThem(t *testing.T) {
	for _, c := range []struct {
		tests, file string
		want        bool
	}{
		{"a TestA", "a/a_test.go", true},
		{"a TestA", "a/sub/sub_test.go", false},
		{"a TestA", "b/b_test.go", false},
		{"a TestA", "b/b.go", true},
		{"./a/...", "a/a_test.go", true},
		{"./a/...", "a/sub/sub_test.go", true},
		{"./a/...", "b/b_test.go", false},
		{"", "b/b_test.go", true},
		{"", "c/c_test.go", false},
	} {
		l, err := readList(exampleModule("[j]\nqueue = true\ntime = 1m\ndirs = b\n" + c.tests))
		if err != nil {
			t.Fatal(err)
		}
		if got := l.jobs[0].affectedBy([]string{c.file}); got != c.want {
			t.Errorf("%s affects the job with %q: %t, want %t", c.file, c.tests, got, c.want)
		}
	}
}

// Finds in a second what the end of CI would find after half an hour, and suites that nothing runs.
func TestProjectList(t *testing.T) {
	root := os.DirFS("../..")
	l, err := readList(root)
	if err != nil {
		t.Fatal(err)
	}
	makefile, err := fs.ReadFile(root, "Makefile")
	if err != nil {
		t.Fatal(err)
	}
	used := []string{"exempt", "manual"}
	for _, j := range l.jobs {
		suite, _, _ := strings.Cut(j.name, "/")
		used = append(used, suite)
	}
	for _, m := range regexp.MustCompile(`\$\(call (?:run|skip),([a-z -]+)\)`).FindAllSubmatch(makefile, -1) {
		used = append(used, strings.Fields(string(m[1]))...)
	}
	listed, slow := make(map[test]bool), make(map[string]bool)
	for _, e := range l.entries {
		listed[e.test] = true
		slow[e.name] = slow[e.name] || strings.HasPrefix(e.suite, "slow")
		if !slices.Contains(used, e.suite) {
			t.Errorf("%s: [%s] is no job, and the Makefile does not use it", e, e.suite)
		}
	}
	for d := range l.declared {
		fuzzed := slices.ContainsFunc(l.lookup("fuzz"), func(e entry) bool { return strings.HasPrefix(d.pkg+"/", strings.TrimSuffix(e.pkg, "...")) })
		if strings.HasPrefix(d.name, "Fuzz") && !fuzzed {
			t.Errorf("%s is never fuzzed: add its directory to [fuzz] in %s", d, listFile)
		}
		switch {
		case listed[d] || d.pkg == "member":
		case d.pkg == "tests/lab" || d.pkg == "tests/lab/scenario" || strings.HasPrefix(d.pkg, "tests/parts"):
			t.Errorf("%s never runs: add it to a suite in %s", d, listFile)
		case slow[d.name]:
			t.Errorf("%s has the name of a slow test, so `make test` skips it: rename it, or list it in %s", d, listFile)
		}
	}
}
