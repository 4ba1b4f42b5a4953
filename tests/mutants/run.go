package mutants

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// hangs is how long the tests of one mistake may take, or slower times what they take without it. Who hangs has been found as well.
	hangs  = time.Minute
	slower = 4
	// unchangedLimit is how long tests may take without a mistake, on a busy machine.
	unchangedLimit = 10 * time.Minute
)

// Result is what became of a mistake.
type Result struct {
	Number int
	Mutant Mutant
	By     string // the test that found it; empty: none did
	After  time.Duration
	Output string // of the tests
}

// tests are a package's and a pattern for their names.
type tests struct{ pkg, run string }

func (m Mutant) tests() tests { return tests{m.Package, m.Run} }

// Run tests the mistakes of the module at root, workers at a time, and calls found with each result. Their numbers are
// the keys. An error means that no result is possible: a mistake no longer applies, or the unchanged tree fails.
func Run(ctx context.Context, root string, all map[int]Mutant, workers int, found func(Result)) error {
	dir, err := os.MkdirTemp("", "pollux-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	at, err := build(ctx, root, dir, all)
	if err != nil {
		return err
	}
	var one sync.Mutex
	limits := make(map[tests]time.Duration)
	for _, m := range all {
		if m.Harmless == "" {
			limits[m.tests()] = hangs
		}
	}
	errs := each(workers, slices.Collect(maps.Keys(limits)), func(t tests) error {
		began := time.Now()
		out, by := execute(ctx, root, at[t.pkg], t, 0, unchangedLimit)
		one.Lock()
		limits[t] = max(hangs, slower*time.Since(began))
		one.Unlock()
		switch {
		case by != "":
			return fmt.Errorf("the unchanged tree fails %s of %s, which is to find mistakes:\n%s", by, t.pkg, tail(out))
		case strings.Contains(out, "--- SKIP") || !strings.Contains(out, "--- PASS"):
			return fmt.Errorf("%s of %s finds nothing here: there is no such test, or it is skipped:\n%s", t.run, t.pkg, tail(out))
		}
		return nil
	})
	if errs != nil {
		return errs
	}
	return each(workers, slices.Sorted(maps.Keys(all)), func(n int) error {
		r := Result{Number: n, Mutant: all[n]}
		if r.Mutant.Harmless == "" {
			began := time.Now()
			r.Output, r.By = execute(ctx, root, at[r.Mutant.Package], r.Mutant.tests(), n, limits[r.Mutant.tests()])
			r.After = time.Since(began)
		}
		one.Lock()
		defer one.Unlock()
		found(r)
		return ctx.Err()
	})
}

// each calls f for all, some at a time, and returns all errors.
func each[T any](workers int, all []T, f func(T) error) error {
	errs := make([]error, len(all))
	places := make(chan struct{}, workers)
	var wg sync.WaitGroup
	for i, one := range all {
		places <- struct{}{}
		wg.Go(func() {
			errs[i] = f(one)
			<-places
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// build builds the test binary of every package that is to find a mistake, and returns their paths.
func build(ctx context.Context, root, dir string, all map[int]Mutant) (map[string]string, error) {
	flag, err := overlayFlag(root, dir, all)
	if err != nil {
		return nil, err
	}
	at := make(map[string]string)
	for _, m := range all {
		if m.Harmless != "" || at[m.Package] != "" {
			continue
		}
		at[m.Package] = filepath.Join(dir, strings.ReplaceAll(strings.TrimPrefix(m.Package, "./"), "/", "+")+".test")
	}
	for _, pkg := range slices.Sorted(maps.Keys(at)) {
		if out, err := tool(ctx, root, "test", "-c", flag, "-o", at[pkg], pkg); err != nil {
			return nil, errors.Join(blame(ctx, root, dir, all), fmt.Errorf("the tests of %s do not compile:\n%s", pkg, tail(out)))
		}
	}
	return at, nil
}

// blame names the mistakes that do not compile by themselves.
func blame(ctx context.Context, root, dir string, all map[int]Mutant) error {
	var errs []error
	for _, n := range slices.Sorted(maps.Keys(all)) {
		flag, err := overlayFlag(root, dir, map[int]Mutant{n: all[n]})
		if err != nil {
			return err
		}
		if out, err := tool(ctx, root, "build", flag, "./"+filepath.Dir(all[n].File)); err != nil {
			errs = append(errs, fmt.Errorf("%q does not compile:\n%s", all[n].Name, tail(out)))
		}
	}
	return errors.Join(errs...)
}

func overlayFlag(root, dir string, all map[int]Mutant) (string, error) {
	replace, err := overlay(root, dir, all)
	if err != nil {
		return "", err
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return "-overlay=" + file, os.WriteFile(file, b, 0o600)
}

func tool(ctx context.Context, root string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	return string(out), err
}

var (
	failed = regexp.MustCompile(`(?m)^--- FAIL: (\S+)`)
	ran    = regexp.MustCompile(`(?m)^=== (?:RUN|CONT) +(\S+)`)
)

// execute runs tests with a mistake at work; 0: none. by names the one that failed; empty: none did.
func execute(ctx context.Context, root, testBinary string, t tests, mistake int, limit time.Duration) (out, by string) {
	ctx, cancel := context.WithTimeout(ctx, limit+10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, testBinary, "-test.v", "-test.failfast", "-test.run", t.run, "-test.timeout", limit.String())
	cmd.Dir = filepath.Join(root, t.pkg)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", wakes, mistake))
	b, err := cmd.CombinedOutput()
	if out = string(b); err == nil {
		return out, ""
	}
	if m := failed.FindStringSubmatch(out); m != nil {
		return out, m[1]
	}
	if all := ran.FindAllStringSubmatch(out, -1); all != nil { // it has crashed, or hangs
		return out, all[len(all)-1][1]
	}
	return out + err.Error(), "its start"
}

// tail returns the end of a command's output.
func tail(out string) string {
	const most = 30
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "\n")
}
