package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

var (
	errBudget = errors.New("the time budget is used up")
	errLimit  = errors.New("the job exceeded its time limit")
)

// attempt runs a task's command until it exits or ctx ends, and returns the verdict and the output.
func (r *runner) attempt(ctx context.Context, t *task) (verdict, string) {
	dir, err := os.MkdirTemp("", "pollux-job-")
	if err != nil {
		return failed, err.Error()
	}
	defer os.RemoveAll(dir)
	read := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // only Go tests write results
		return string(b)
	}
	// A pipe would stay open for as long as any orphan of the job lives.
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return failed, err.Error()
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", t.command)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "MAKELEVEL=", "POLLUX_JOB="+t.name, fmt.Sprint("SEED=", r.seed),
		"POLLUX_TEST_RESULTS="+filepath.Join(dir, "results"), "POLLUX_ELSEWHERE="+filepath.Join(dir, "elsewhere"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stopped error
	var beforeStop string
	cmd.Cancel = func() error {
		stopped, beforeStop = context.Cause(ctx), read("log")
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT)
	}
	cmd.WaitDelay = r.grace
	if err = cmd.Run(); cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually nothing is left
		t.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	} else {
		stopped = context.Cause(ctx)
	}
	output, root := read("log"), os.DirFS(".")
	switch {
	case stopped == errLimit:
		return classify(root, output, true), fmt.Sprintln(output, stopped)
	case stopped != nil: // the signal causes errors of its own
		if strings.Contains(beforeStop, "FAIL") || strings.Contains(beforeStop, "FOUND") || fatal.MatchString(beforeStop) {
			return classify(root, beforeStop, false), beforeStop
		}
		return deferred, fmt.Sprintln("stopped:", stopped)
	case err != nil:
		return classify(root, output, false), fmt.Sprintln(output, err)
	}
	t.results = read("results")
	if err := r.list.checkJob(t.job, t.results); err != nil {
		return failed, fmt.Sprintln(output, err)
	}
	if t.results != "" && !strings.Contains("\n"+t.results, "\npass ") {
		return deferred, output + "this machine skips all tests of the job\n"
	}
	return passed, output
}

// jobLimit allows for a busy machine and empty caches.
func jobLimit(t *task) time.Duration { return 10*time.Minute + 3*max(t.duration, t.last.duration) }
