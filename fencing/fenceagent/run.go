package fenceagent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// outputMax bounds the agent's output that is kept, in bytes. Metadata is the longest, at tens of KiB.
	outputMax      = 256 << 10
	maxQuotedBytes = 300 // of the agent's output in an error
	// drain is how long pipes that an agent's children have inherited may stay open.
	drain = time.Second
	// exitOff is the exit code of the action "status" for a host that is off.
	exitOff = 2
)

// result is the outcome of one run.
type result struct {
	code           int
	stdout, stderr string // not redacted
}

// run runs the agent once. An error means that it could not be run or timed out. Otherwise the result has its exit
// code.
func (d Device) run(ctx context.Context, a Action) (result, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, d.Path)
	cmd.Stdin = strings.NewReader(d.input(a))
	var stdout, stderr limited
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	// Use a process group, so that the agent's helpers (ipmitool, ssh) are killed with it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = drain
	err := cmd.Run()
	out := result{code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String()}
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		// This holds even if the agent has exited successfully meanwhile.
		return out, fmt.Errorf("%w: %s %s, %v: %w", ErrTimeout, d.name(), a, d.Timeout, context.Cause(ctx))
	case err == nil, errors.As(err, &exit), errors.Is(err, exec.ErrWaitDelay): // ErrWaitDelay: the agent has succeeded, and a helper is still running
		return out, nil
	}
	return out, fmt.Errorf("%w: %s %s: %w: install it (Debian: fence-agents), or correct its path", ErrAgent, d.name(), a, err)
}

func (d Device) name() string { return filepath.Base(d.Path) }

// failed returns an error that quotes the agent's redacted output.
func (d Device) failed(a Action, r result, what string) error {
	output := textfmt.Short(strings.Join(strings.Fields(d.redact(r.stderr+"\n"+r.stdout)), " "), maxQuotedBytes)
	if output == "" {
		output = "it printed nothing"
	}
	return fmt.Errorf("%w: %s %s: %s (exit code %d): %s", ErrAgent, d.name(), a, what, r.code, output)
}

// do runs an action that succeeds or fails.
func (d Device) do(ctx context.Context, a Action) (result, error) {
	r, err := d.run(ctx, a)
	if err == nil && r.code != 0 {
		err = d.failed(a, r, "failed")
	}
	return r, err
}

// Monitor asks whether the device can be reached.
func (d Device) Monitor(ctx context.Context) error {
	_, err := d.do(ctx, Monitor)
	return err
}

// Metadata asks the agent what it is, and which parameters it takes; the answer is XML.
func (d Device) Metadata(ctx context.Context) (string, error) {
	r, err := d.do(ctx, Metadata)
	return r.stdout, err
}

// statePattern finds the state in an agent's output, such as "Status: OFF".
var statePattern = regexp.MustCompile(`(?i)\b(on|off)\b`)

// Status queries the host's power state. The agent's output and exit code must agree.
func (d Device) Status(ctx context.Context) (Power, error) {
	r, err := d.run(ctx, Status)
	if err != nil {
		return "", err
	}
	reported := Power("")
	for _, word := range statePattern.FindAllString(r.stdout, -1) {
		w := Power(strings.ToLower(word))
		if reported != "" && reported != w {
			return "", d.failed(Status, r, "it reports both on and off")
		}
		reported = w
	}
	switch {
	case r.code == 0 && reported != PowerOff:
		return PowerOn, nil
	case r.code == exitOff && reported == PowerOff:
		return PowerOff, nil
	case r.code == exitOff && reported == "":
		return "", d.failed(Status, r, "its exit code means off, but its output does not confirm that")
	case r.code == 0 || r.code == exitOff:
		return "", d.failed(Status, r, "its output contradicts its exit code")
	}
	return "", d.failed(Status, r, "failed")
}

// limited keeps the beginning of what is written to it.
type limited struct{ bytes.Buffer }

func (l *limited) Write(b []byte) (int, error) {
	l.Buffer.Write(b[:min(len(b), outputMax-l.Len())])
	return len(b), nil
}
