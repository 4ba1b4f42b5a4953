package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

const listFile = "tests/suites.txt"

// test is a test or subtest. pkg is its directory in the module.
type test struct{ pkg, name string }

func (t test) String() string { return t.pkg + " " + t.name }

// topLevel is the test function that t belongs to.
func (t test) topLevel() test {
	t.name, _, _ = strings.Cut(t.name, "/")
	return t
}

// entry is a test in the list or, without a name, a package pattern.
type entry struct {
	test
	suite  string
	line   int
	reason string // why it may be skipped; empty: it must pass
}

var testFunc = regexp.MustCompile(`^(Test|Fuzz)($|[^a-z])`)

// walkSources reads the files whose names end with suffix.
func walkSources(root fs.FS, suffix string, visit func(name string, source []byte) error) error {
	return fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(name, suffix):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		return visit(name, source)
	})
}

// declaredTests finds all tests and fuzz targets in the source, whatever their build constraints.
func declaredTests(root fs.FS) (map[test]bool, error) {
	declared := make(map[test]bool)
	return declared, walkSources(root, "_test.go", func(name string, source []byte) error {
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name != "TestMain" && testFunc.MatchString(f.Name.Name) {
				declared[test{path.Dir(name), f.Name.Name}] = true
			}
		}
		return nil
	})
}

// list is the parsed listFile.
type list struct {
	declared map[test]bool
	entries  []entry
	jobs     []job
}

var setting = regexp.MustCompile(`^([a-z]+) *= *(.+)`)

// readList parses the list, and refuses tests and directories that don't exist.
func readList(root fs.FS) (*list, error) {
	text, err := fs.ReadFile(root, listFile)
	if err != nil {
		return nil, err
	}
	l := new(list)
	if l.declared, err = declaredTests(root); err != nil {
		return nil, err
	}
	var suites []job
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		switch m := setting.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			suites = append(suites, job{name: strings.Trim(line, "[]"), load: fullLoad / 2})
		case len(suites) == 0:
			err = errors.New("expected a [suite] first")
		case m != nil:
			err = suites[len(suites)-1].set(m[1], m[2])
		default:
			err = l.addEntries(suites[len(suites)-1].name, i+1, line)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", listFile, i+1, err)
		}
	}
	for _, s := range suites {
		if err := l.addJobs(root, s); err != nil {
			return nil, fmt.Errorf("%s: [%s]: %w", listFile, s.name, err)
		}
	}
	return l, nil
}

func (l *list) addEntries(suite string, number int, line string) error {
	names, reason, _ := strings.Cut(line, ":")
	add := func(t test) { l.entries = append(l.entries, entry{t, suite, number, strings.TrimSpace(reason)}) }
	pkg := ""
	for word := range strings.FieldsSeq(names) {
		switch t := (test{pkg, word}); {
		case strings.HasPrefix(word, "./"):
			add(test{pkg: word[2:]})
		case pkg == "" && word != names:
			pkg = word
		case word == "*":
			before := len(l.entries)
			for _, d := range l.sortedTests() {
				if d.pkg == pkg && !slices.ContainsFunc(l.entries, func(e entry) bool { return e.test == d }) {
					add(d)
				}
			}
			if len(l.entries) == before {
				return fmt.Errorf("%s has no further tests: correct or remove the entry", pkg)
			}
		case pkg == "":
			return errors.New("expected a package and its tests, or patterns that begin with ./")
		case !l.declared[t.topLevel()]:
			return fmt.Errorf("%s has no %s: correct or remove the entry", pkg, word)
		default:
			add(t)
		}
	}
	return nil
}

func (l *list) sortedTests() []test {
	return slices.SortedFunc(maps.Keys(l.declared), func(a, b test) int { return strings.Compare(a.String(), b.String()) })
}

// lookup returns the entries of a job or a suite.
func (l *list) lookup(name string) []entry {
	if i := slices.IndexFunc(l.jobs, func(j job) bool { return j.name == name }); i >= 0 {
		return l.jobs[i].entries
	}
	return slices.DeleteFunc(slices.Clone(l.entries), func(e entry) bool { return e.suite != name })
}

// selectSuites returns a pattern for the tests of these suites or jobs, and their packages.
func (l *list) selectSuites(suites []string) (pattern string, packages []string, err error) {
	var names []string
	for _, suite := range suites {
		entries := l.lookup(suite)
		if len(entries) == 0 {
			return "", nil, fmt.Errorf("%s has no tests in [%s]", listFile, suite)
		}
		for _, e := range entries {
			names = append(names, cmp.Or(e.topLevel().name, ".*"))
			if !slices.Contains(packages, "./"+e.pkg) {
				packages = append(packages, "./"+e.pkg)
			}
		}
	}
	return "^(" + strings.Join(slices.Compact(names), "|") + ")$", packages, nil
}
