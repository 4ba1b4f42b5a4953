// Package steps carries out a qualification: one thing after another, each within its time, with word of how
// far it is.
package steps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Step is one of the things that a qualification does.
type Step struct {
	// Question is answered with "not done" where the step ends without an answer; its title is told as it begins.
	qualify.Question
	Limit time.Duration // after which it is ended
	// Run answers the question, and more where it has looked at more. What it has made it takes away again, also
	// when ctx ends, for which it has patience. An error says why there is no answer; answers beside it count.
	Run func(ctx context.Context) ([]qualify.Check, error)
}

// Runner collects what steps find out.
type Runner struct {
	report   *qualify.Report
	progress io.Writer
	began    time.Time
}

// New makes a runner that adds to r and tells of its progress on a terminal; nil: nobody watches.
func New(r *qualify.Report, progress io.Writer) *Runner {
	if progress == nil {
		progress = io.Discard
	}
	return &Runner{report: r, progress: progress, began: time.Now()}
}

// Add adds answers that took no step.
func (r *Runner) Add(checks ...qualify.Check) { r.report.Add(checks...) }

// Tell tells how far it is.
func (r *Runner) Tell(format string, a ...any) {
	fmt.Fprintf(r.progress, "%5.0f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, a...))
}

// Do carries a step out. It says whether its question has an answer that others may build on: nothing failed,
// and nothing is open.
func (r *Runner) Do(ctx context.Context, s Step) bool {
	if ctx.Err() != nil {
		r.report.Add(s.unfinished(ctx))
		return false
	}
	r.Tell("%s", s.Title)
	limited, cancel := context.WithTimeoutCause(ctx, s.Limit, errLate)
	defer cancel()
	checks, err := s.run(limited)
	good := err == nil
	for _, c := range checks {
		good = good && c.Result != qualify.Failed && !c.Open
	}
	r.report.Add(checks...)
	switch {
	case err == nil:
	case errors.Is(err, errHangs):
		r.report.Add(s.Failed("the check hung and was abandoned", "A disk or device is not responding: check for processes in state D (ps), and check the kernel log."))
	case ctx.Err() != nil:
		r.report.Add(s.unfinished(ctx))
	case errors.Is(context.Cause(limited), errLate):
		r.report.Add(s.NotDone(fmt.Sprintf("not finished within %v: %v", s.Limit, err), "Find the source of the load on the host, then run it again."))
	default:
		r.report.Add(s.NotDone(err.Error(), "Fix the reported problem, then run it again."))
	}
	return good
}

// patience is how long a step may take to end once its time is over.
const patience = time.Minute

// run is Run, which may be stuck in the kernel: nothing ends that.
func (s Step) run(ctx context.Context) ([]qualify.Check, error) {
	type answer struct {
		checks []qualify.Check
		err    error
	}
	done := make(chan answer, 1)
	go func() {
		checks, err := s.Run(ctx)
		done <- answer{checks, err}
	}()
	stuck := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(patience, func() { close(stuck) }) })
	defer stop()
	select {
	case a := <-done:
		return a.checks, a.err
	case <-stuck:
		return nil, errHangs
	}
}

// unfinished says why the whole has ended before the step's answer was there.
func (s Step) unfinished(ctx context.Context) qualify.Check {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return s.NotDone("skipped because time ran out", "Find the source of the load on the host, then run it again.")
	}
	return s.NotDone("interrupted", "Run it again and let it finish.")
}

var (
	errLate  = errors.New("out of time")
	errHangs = errors.New("the check hung")
)
