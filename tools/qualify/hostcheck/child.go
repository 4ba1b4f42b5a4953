package hostcheck

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxNice = 19 // the lowest scheduling priority
	// maxOOMScoreAdj makes a process the OOM killer's first choice.
	maxOOMScoreAdj = 1000
	// childGrace is how long a child has to clean up after SIGTERM.
	childGrace     = 10 * time.Second
	maxStderrBytes = 64 << 10
)

// runChild runs this binary with args and decodes its JSON output into v. A crash of the child does not affect this
// process, and the child yields both CPU and memory to the host's guests. It is killed when this process exits for any
// reason.
func runChild(ctx context.Context, v any, args ...string) error {
	done := make(chan error, 1)
	go func() {
		// The thread is never unlocked, so it exits with the goroutine. Its nice value, which the child inherits,
		// therefore affects nothing else.
		runtime.LockOSThread()
		done <- runChildOnThread(ctx, v, args)
	}()
	return <-done
}

func runChildOnThread(ctx context.Context, v any, args []string) error {
	if err := unix.Setpriority(unix.PRIO_PROCESS, 0, maxNice); err != nil {
		return fmt.Errorf("lower the process priority: %w", err)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	// With autogrouping, a nice value counts only within a session. So the child gets its own session, whose autogroup
	// is niced below.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setsid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = childGrace
	var out bytes.Buffer
	stderr := &tail{}
	cmd.Stdout, cmd.Stderr = &out, stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	// Best effort: the child may have exited already, and not every kernel has autogroups.
	for file, value := range map[string]int{"oom_score_adj": maxOOMScoreAdj, "autogroup": maxNice} {
		_ = os.WriteFile(filepath.Join("/proc", strconv.Itoa(cmd.Process.Pid), file), []byte(strconv.Itoa(value)), 0)
	}
	err := cmd.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%s (%w)", exitReason(stderr.String()), err)
	}
	return json.Unmarshal(out.Bytes(), v)
}

// exitReason extracts from a child's standard error why it exited: the line of a panic or fatal error, or else the last
// line.
func exitReason(stderr string) string {
	last := "no output"
	for line := range strings.Lines(stderr) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		last = strings.TrimPrefix(line, "pollux: ")
		if strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") {
			break
		}
	}
	return last
}

// tail keeps the last maxStderrBytes written to it.
type tail struct{ b []byte }

var _ io.Writer = (*tail)(nil)

func (t *tail) Write(b []byte) (int, error) {
	t.b = append(t.b, b...)
	t.b = t.b[max(0, len(t.b)-maxStderrBytes):]
	return len(b), nil
}

func (t *tail) String() string { return string(t.b) }
