// Package steps runs the steps of a qualification in sequence, each within its own time limit, and reports progress. A
// step that fails, times out or hangs is recorded as a check, so it never blocks the report.
package steps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Step is one step of a qualification.
type Step struct {
	// Question is recorded as not done if the step ends without a result. Its title is printed when the step starts.
	qualify.Question
	Limit time.Duration // the step is canceled after this time
	// Run returns the check for Question, and any related checks. It removes what it has created, even if ctx is done,
	// for which it has cleanupGrace. An error explains why there is no result. Checks returned with an error still
	// count.
	Run func(ctx context.Context) ([]qualify.Check, error)
}

// Runner runs steps and collects their checks.
type Runner struct {
	report   *qualify.Report
	progress io.Writer
	began    time.Time
}

// New returns a Runner that adds checks to r and writes its progress to progress, which may be nil.
func New(r *qualify.Report, progress io.Writer) *Runner {
	if progress == nil {
		progress = io.Discard
	}
	return &Runner{report: r, progress: progress, began: time.Now()}
}

// Add adds checks that needed no step.
func (r *Runner) Add(checks ...qualify.Check) { r.report.Add(checks...) }

// Progressf prints a progress line with the elapsed time.
func (r *Runner) Progressf(format string, a ...any) {
	fmt.Fprintf(r.progress, "%5.0f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, a...))
}

// Do runs a step. It reports whether later steps can rely on it: it returned no error, and none of its checks has
// failed or is open.
func (r *Runner) Do(ctx context.Context, s Step) bool {
	if ctx.Err() != nil {
		r.report.Add(s.unfinished(ctx))
		return false
	}
	r.Progressf("%s", s.Title)
	limited, cancel := context.WithTimeoutCause(ctx, s.Limit, errTimeout)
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
	case errors.Is(context.Cause(limited), errTimeout):
		r.report.Add(s.NotDone(fmt.Sprintf("not finished within %v: %v", s.Limit, err), "Find the source of the load on the host, then run it again."))
	default:
		r.report.Add(s.NotDone(err.Error(), "Fix the reported problem, then run it again."))
	}
	return good
}

// cleanupGrace is how long a step may take to return once it is canceled.
const cleanupGrace = time.Minute

// run calls s.Run, and abandons it cleanupGrace after ctx is done. It may be stuck in the kernel, where nothing can
// interrupt it.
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
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(cleanupGrace, func() { close(stuck) }) })
	defer stop()
	select {
	case a := <-done:
		return a.checks, a.err
	case <-stuck:
		return nil, errHangs
	}
}

// unfinished returns the check for a step that has no result because the whole qualification timed out or was
// interrupted.
func (s Step) unfinished(ctx context.Context) qualify.Check {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return s.NotDone("skipped because time ran out", "Find the source of the load on the host, then run it again.")
	}
	return s.NotDone("interrupted", "Run it again and let it finish.")
}

var (
	errTimeout = errors.New("out of time")
	errHangs   = errors.New("the check hung")
)
