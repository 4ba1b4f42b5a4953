package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// mode is one of the commands that run jobs.
type mode string

const (
	modeCI      mode = "ci"
	modeCheck   mode = "check"
	modeRelease mode = "release"
)

// runner runs the jobs that are due, in the current directory.
type runner struct {
	mode      mode
	budget    time.Duration
	filter    *regexp.Regexp // of job names
	changed   bool           // leave out jobs whose directories are unchanged
	keepGoing bool
	seed      uint64
	limit     func(*task) time.Duration
	grace     time.Duration // between SIGINT and SIGKILL

	list    *list
	history *history
	out     io.Writer
	commit  string
}

// plan returns the jobs that are due, most urgent first.
func (r *runner) plan() []*task {
	var tasks []*task
	diffs, errs := make(map[string][]string), make(map[string]error)
	for _, j := range r.list.jobs {
		t := &task{job: j, last: r.history.passes[j.name], verdict: deferred, urgency: current}
		commit := t.last.commit
		if _, ok := diffs[commit]; !ok {
			diffs[commit], errs[commit] = changedSince(commit)
		}
		switch {
		case r.mode == modeCI && j.tier == core:
			t.urgency = required
		case r.mode != modeRelease && j.tier != queue:
			continue
		case commit != revoked && errs[commit] != nil:
			t.urgency = neverPassed
		case commit == revoked || j.affectedBy(diffs[commit]):
			t.urgency = changed
		case len(diffs[commit]) > 0 && r.mode != modeRelease && !r.changed:
			t.urgency = waiting
		}
		if t.urgency != current {
			tasks = append(tasks, t)
		}
	}
	prioritize(tasks)
	return tasks
}

func (r *runner) run(ctx context.Context) error {
	head, err := git("rev-parse", "HEAD")
	if err != nil {
		return err
	}
	if r.commit = head[:commitDigits]; r.seed == 0 {
		n, _ := strconv.ParseUint(head[:7], 16, 64) // a hash is hexadecimal
		r.seed = n + 1                              // 0 asks the tests for a random seed
	}
	tasks := slices.DeleteFunc(r.plan(), func(t *task) bool { return !r.filter.MatchString(t.name) })
	fmt.Fprintf(r.out, "== commit %s, SEED=%d, %d jobs due\n", r.commit, r.seed, len(tasks))
	began := time.Now()
	err = errors.Join(r.execute(ctx, slices.Clone(tasks)), context.Cause(ctx))
	r.summarize(tasks, time.Since(began))
	if r.mode != modeCI {
		err = errors.Join(err, r.history.save(r.list.jobs), r.list.updateClaims(r.history.passes))
	}
	switch {
	case err != nil:
		return err
	case r.mode == modeCI:
		var results strings.Builder
		for _, t := range tasks {
			if t.tier == core {
				results.WriteString(t.results)
			}
		}
		return r.list.checkUnlisted(results.String())
	case r.mode == modeRelease:
		if due := len(r.plan()); due > 0 {
			return fmt.Errorf("%d of %d jobs have no pass since their directories changed: run `make release-check` again to continue", due, len(r.list.jobs))
		}
	}
	return nil
}

// execute runs tasks until none fits into the budget any more.
func (r *runner) execute(ctx context.Context, pending []*task) (err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	budgeted, cancel := context.WithTimeoutCause(ctx, r.budget, errBudget)
	defer cancel()
	type result struct {
		*task
		output string
	}
	var running []*task
	began, done := time.Now(), make(chan result)
	for {
		if i := next(pending, running, time.Since(began), r.budget); i >= 0 && ctx.Err() == nil {
			t, parent := pending[i], ctx
			if t.optional() {
				parent = budgeted
			}
			pending, running = slices.Delete(pending, i, i+1), append(running, t)
			t.start, t.modified = time.Since(began), r.modified(t)
			fmt.Fprintf(r.out, "== minute %.0f, load %d: POLLUX_JOB=%s %s\n", t.start.Minutes(), t.load, t.name, strings.ReplaceAll(t.command, "$SEED", fmt.Sprint(r.seed)))
			go func() {
				limited, cancel := context.WithTimeoutCause(parent, r.limit(t), errLimit)
				defer cancel()
				res := result{task: t}
				t.verdict, res.output = r.attempt(limited, t)
				t.took = time.Since(began) - t.start
				done <- res
			}()
			continue
		}
		if len(running) == 0 {
			return err
		}
		res := <-done
		t := res.task
		running = slices.DeleteFunc(running, func(other *task) bool { return other == t })
		fmt.Fprintf(r.out, "\n== %s: %s after %.0f s\n%s\n", t.name, t.verdict, t.took.Seconds(), res.output)
		switch {
		case t.verdict == deferred:
		case t.verdict == timedOut && !t.retry:
			t.retry, t.load = true, fullLoad
			pending = slices.Insert(pending, 0, t)
		case t.verdict != passed:
			err = errors.Join(err, fmt.Errorf("%s: %s", t.name, t.verdict), r.history.record(t.name, revoked, t.last.duration))
			if !r.keepGoing {
				abort(errors.New("another job has failed"))
			}
		case t.modified || r.modified(t):
			fmt.Fprintf(r.out, "== %s: not recorded, because its directories differ from commit %s\n", t.name, r.commit)
		default:
			err = errors.Join(err, r.history.record(t.name, r.commit, t.took))
		}
	}
}

func (r *runner) modified(t *task) bool {
	files, err := changedSince(r.commit)
	return err != nil || t.affectedBy(files)
}

func (r *runner) summarize(tasks []*task, took time.Duration) {
	counts := make(map[verdict]int)
	fmt.Fprintln(r.out, "== Jobs, with start, duration and CPU time in seconds")
	for _, t := range tasks {
		if counts[t.verdict]++; t.verdict != deferred {
			fmt.Fprintf(r.out, "%6.0f %6.0f %6.0f  %s: %s\n", t.start.Seconds(), t.took.Seconds(), t.cpu.Seconds(), t.name, t.verdict)
		}
	}
	for _, t := range tasks {
		if t.retry {
			fmt.Fprintf(r.out, "retried after a timeout: %s\n", t.name)
		}
		if t.verdict == deferred {
			fmt.Fprintf(r.out, "deferred: %s (%s, about %v)\n", t.name, t.urgency, t.estimate())
		}
	}
	if counts[deferred] > 0 && r.mode != modeRelease {
		fmt.Fprintln(r.out, "`make check` runs the deferred jobs.")
	}
	fmt.Fprintf(r.out, "== %d jobs passed, %d failed and %d were deferred in %v, with SEED=%d\n",
		counts[passed], counts[failed]+counts[timedOut], counts[deferred], took.Round(time.Second), r.seed)
}
