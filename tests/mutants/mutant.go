package mutants

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Mutant is one mistake.
type Mutant struct {
	Name string // what the product does wrong with it
	File string // from the root of the module
	// There is a text that occurs exactly once in File, and Wrong replaces it. In Wrong, `mistaken` is a boolean: false
	// while the mistake is inactive, when Wrong has to behave like There.
	There, Wrong string
	// Package and Run name the tests that have to find it, as for `go test`.
	Package, Run string
	// Harmless explains why no test has to: the difference is not observable. Package and Run are empty then.
	Harmless string
}

// wakes is the variable in the environment that names the mistake at work, by its number.
const wakes = "POLLUX_MISTAKE"

var mistaken = regexp.MustCompile(`\bmistaken\b`)

// edit is a mistake's place in its file.
type edit struct {
	from, to int
	text     string
	number   int
}

// source returns a file with mistakes in it. Their numbers are the keys.
func source(original string, all map[int]Mutant) (string, error) {
	var edits []edit
	var errs []error
	for n, m := range all {
		switch strings.Count(original, m.There) {
		case 1:
		case 0:
			errs = append(errs, fmt.Errorf("%q: the text that it changes is not in %s any more:\n%s", m.Name, m.File, m.There))
			continue
		default:
			errs = append(errs, fmt.Errorf("%q: %s has the text that it changes several times:\n%s", m.Name, m.File, m.There))
			continue
		}
		if !mistaken.MatchString(m.Wrong) {
			errs = append(errs, fmt.Errorf("%q: its text does not say `mistaken`, and would be at work always", m.Name))
		}
		at := strings.Index(original, m.There)
		edits = append(edits, edit{at, at + len(m.There), mistaken.ReplaceAllString(m.Wrong, variable(n)), n})
	}
	slices.SortFunc(edits, func(a, b edit) int { return a.from - b.from })
	var out strings.Builder
	end := 0
	for i, e := range edits {
		if e.from < end {
			errs = append(errs, fmt.Errorf("%q and %q change the same text", all[edits[i-1].number].Name, all[e.number].Name))
			continue
		}
		out.WriteString(original[end:e.from])
		out.WriteString(e.text)
		end = e.to
	}
	out.WriteString(original[end:])
	return out.String(), errors.Join(errs...)
}

func variable(number int) string { return fmt.Sprint("mistake", number) }

var packageClause = regexp.MustCompile(`(?m)^package (\w+)`)

// overlay makes the changed files in dir and returns what `go build -overlay` takes: for each path what to read instead.
func overlay(root, dir string, all map[int]Mutant) (map[string]string, error) {
	files := make(map[string]map[int]Mutant)
	for n, m := range all {
		if files[m.File] == nil {
			files[m.File] = make(map[int]Mutant)
		}
		files[m.File][n] = m
	}
	replace := make(map[string]string)
	variables := make(map[string]*strings.Builder) // by the package's directory
	var errs []error
	for name, mistakes := range files {
		b, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		text, err := source(string(b), mistakes)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		clause := packageClause.FindString(text)
		v := variables[filepath.Dir(name)]
		if v == nil {
			v = new(strings.Builder)
			fmt.Fprintf(v, "%s\n\nimport \"os\"\n", clause)
			variables[filepath.Dir(name)] = v
		}
		for n := range mistakes {
			fmt.Fprintf(v, "\nvar %s = os.Getenv(%q) == \"%d\"\n", variable(n), wakes, n)
		}
		copied := filepath.Join(dir, strings.ReplaceAll(name, "/", "+"))
		if err := os.WriteFile(copied, []byte(text), 0o600); err != nil {
			return nil, err
		}
		replace[filepath.Join(root, name)] = copied
	}
	for pkg, v := range variables {
		copied := filepath.Join(dir, strings.ReplaceAll(pkg, "/", "+")+"+mistakes.go")
		if err := os.WriteFile(copied, []byte(v.String()), 0o600); err != nil {
			return nil, err
		}
		replace[filepath.Join(root, pkg, "mistakes.go")] = copied
	}
	return replace, errors.Join(errs...)
}
