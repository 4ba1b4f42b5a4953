// Command suites reads tests/suites.txt, which assigns tests to make targets. Run it in the module's root.
//
//	suites run SUITE...    prints the arguments with which `go test` runs these suites
//	suites skip SUITE...   prints the flag with which it leaves them out
//	suites check RESULTS   fails if a test has not passed according to that file, and is not listed with a reason
//
// tests/report writes the results.
package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

func main() {
	if err := run(os.DirFS("."), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

var errUsage = errors.New("usage: suites run|skip SUITE... or suites check RESULTS")

func run(root fs.FS, args []string, out io.Writer) error {
	if len(args) < 2 {
		return errUsage
	}
	declared, err := declaredTests(root)
	if err != nil {
		return err
	}
	entries, err := readList(root, declared)
	if err != nil {
		return err
	}
	switch args[0] {
	case "run", "skip":
		pattern, packages, err := selectSuites(entries, args[1:])
		if err != nil {
			return err
		}
		if args[0] == "skip" {
			fmt.Fprintln(out, "-skip="+pattern)
		} else {
			fmt.Fprintln(out, "-run="+pattern, strings.Join(packages, " "))
		}
		return nil
	case "check":
		results, err := os.ReadFile(args[1])
		if err != nil {
			return err
		}
		return check(declared, entries, string(results), out)
	}
	return errUsage
}
