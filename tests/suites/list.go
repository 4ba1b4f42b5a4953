package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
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

// entry is a test in the list.
type entry struct {
	test
	suite  string
	reason string // why CI need not run it; empty: it must
}

var testFunc = regexp.MustCompile(`^(Test|Fuzz)($|[^a-z])`)

// declaredTests finds all tests and fuzz targets in the source, whatever their build constraints.
func declaredTests(root fs.FS) (map[test]bool, error) {
	declared := make(map[test]bool)
	return declared, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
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

// readList parses the list, and refuses tests that don't exist.
func readList(root fs.FS, declared map[test]bool) ([]entry, error) {
	text, err := fs.ReadFile(root, listFile)
	if err != nil {
		return nil, err
	}
	var entries []entry
	suite := ""
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if line[0] == '[' {
			suite = strings.Trim(line, "[]")
			continue
		}
		names, reason, _ := strings.Cut(line, ":")
		fields := strings.Fields(names)
		if suite == "" || len(fields) < 2 {
			return nil, fmt.Errorf("%s:%d: expected a package and its tests, below a [suite]", listFile, i+1)
		}
		for _, name := range fields[1:] {
			t := test{fields[0], name}
			if !declared[t.topLevel()] {
				return nil, fmt.Errorf("%s:%d: %s has no %s: correct or remove the entry", listFile, i+1, t.pkg, name)
			}
			entries = append(entries, entry{t, suite, strings.TrimSpace(reason)})
		}
	}
	return entries, nil
}

// selectSuites returns a pattern for the tests of these suites, and their packages.
func selectSuites(entries []entry, suites []string) (pattern string, packages []string, err error) {
	var names []string
	for _, suite := range suites {
		before := len(names)
		for _, e := range entries {
			if e.suite != suite {
				continue
			}
			names = append(names, e.topLevel().name)
			if !slices.Contains(packages, "./"+e.pkg) {
				packages = append(packages, "./"+e.pkg)
			}
		}
		if len(names) == before {
			return "", nil, fmt.Errorf("%s has no tests in [%s]", listFile, suite)
		}
	}
	return "^(" + strings.Join(names, "|") + ")$", packages, nil
}
