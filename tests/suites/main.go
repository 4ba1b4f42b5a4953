// Command suites selects the tests and runs the jobs of tests/suites.txt, as tests/README.md describes. Run it in the module's root.
//
//	suites run NAME...        prints the arguments with which `go test` runs these suites or jobs
//	suites skip NAME...       prints the flag with which it leaves them out
//	suites packages NAME...   prints their packages
//	suites ci [FLAGS]         runs the core jobs, and queued jobs for the rest of the budget
//	suites check [FLAGS]      runs the queued jobs that have not passed on this source
//	suites release [FLAGS]    runs all jobs that have not passed since their directories changed
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// ciOverrun is how far core jobs and retries may exceed the budget before CI fails.
	ciOverrun = 50 * time.Minute
	// maxMinutes is the largest budget, and the default: a week.
	maxMinutes = 7 * 24 * 60
)

func main() {
	if err := run(os.DirFS("."), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

var errUsage = errors.New("usage: suites run|skip|packages NAME... or suites ci|check|release [FLAGS]")

func run(root fs.FS, args []string, out io.Writer) error {
	l, err := readList(root)
	if err != nil {
		return err
	}
	if len(args) > 0 && slices.Contains([]mode{modeCI, modeCheck, modeRelease}, mode(args[0])) {
		r, err := newRunner(l, args, out)
		if err != nil {
			return err
		}
		ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		defer cancel()
		if r.mode == modeCI {
			ctx, cancel = context.WithTimeoutCause(ctx, r.budget+ciOverrun, fmt.Errorf("CI exceeded its budget by %v", ciOverrun))
			defer cancel()
		}
		return r.run(ctx)
	}
	if len(args) < 2 {
		return errUsage
	}
	pattern, packages, err := l.selectSuites(args[1:])
	if err != nil {
		return err
	}
	switch args[0] {
	case "run":
		fmt.Fprintln(out, "-run="+pattern, strings.Join(packages, " "))
	case "skip":
		fmt.Fprintln(out, "-skip="+pattern)
	case "packages":
		fmt.Fprintln(out, strings.Join(packages, " "))
	default:
		return errUsage
	}
	return nil
}

func newRunner(l *list, args []string, out io.Writer) (*runner, error) {
	r := &runner{mode: mode(args[0]), list: l, out: out, filter: regexp.MustCompile(""), limit: jobLimit, grace: 20 * time.Second}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.SetOutput(out)
	minutes := flags.Float64("minutes", maxMinutes, "time budget")
	flags.Uint64Var(&r.seed, "seed", 0, "seed of the random tests (default: derived from the commit)")
	flags.BoolVar(&r.keepGoing, "keep-going", r.mode != modeCI, "continue after a failure")
	if r.mode != modeCI {
		flags.TextVar(r.filter, "jobs", r.filter, "run only jobs whose name matches this regular expression")
		flags.BoolVar(&r.changed, "changed", false, "run only jobs without a pass since their directories changed")
	}
	switch err := flags.Parse(args[1:]); {
	case err != nil:
		return nil, err
	case flags.NArg() > 0:
		return nil, errUsage
	case !(*minutes >= 0 && *minutes <= maxMinutes):
		return nil, fmt.Errorf("MINUTES must be between 0 and %d", maxMinutes)
	case r.mode != modeCI && !slices.ContainsFunc(l.jobs, func(j job) bool { return r.filter.MatchString(j.name) && (j.tier == queue || r.mode == modeRelease) }):
		return nil, fmt.Errorf("no job of this check matches %q: MINUTES=0 lists the jobs that are due", r.filter)
	}
	r.budget = time.Duration(*minutes * float64(time.Minute))
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	r.history, err = readHistory(filepath.Join(cache, "pollux", "passes.log"))
	return r, err
}
