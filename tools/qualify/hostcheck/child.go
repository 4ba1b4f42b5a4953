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
	lowest = 19 // the niceness of who waits for everybody else
	// firstToGo is the score of a process that the kernel ends first where memory runs out.
	firstToGo = 1000
	// childGrace is how long a child has to take away what it has made.
	childGrace = 10 * time.Second
	wordsMax   = 64 << 10
)

// ask runs this program with other arguments and reads its answer into v. What runs there can't take this process along, and
// stands back for the host's guests: for processors and for memory. It ends with this process, however that ends.
func ask(ctx context.Context, v any, args ...string) error {
	done := make(chan error, 1)
	go func() {
		// The thread is never unlocked. It ends with the goroutine, and its niceness, which the child inherits, with it.
		runtime.LockOSThread()
		done <- askHere(ctx, v, args)
	}()
	return <-done
}

func askHere(ctx context.Context, v any, args []string) error {
	if err := unix.Setpriority(unix.PRIO_PROCESS, 0, lowest); err != nil {
		return fmt.Errorf("lower the process priority: %w", err)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	// Niceness counts among the processes of a session, where the kernel groups them by it; so the session gets it, too.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setsid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = childGrace
	var out bytes.Buffer
	words := &tail{}
	cmd.Stdout, cmd.Stderr = &out, words
	if err := cmd.Start(); err != nil {
		return err
	}
	// Best effort: a child that has ended already needs none, and not every kernel groups by sessions.
	for file, value := range map[string]int{"oom_score_adj": firstToGo, "autogroup": lowest} {
		_ = os.WriteFile(filepath.Join("/proc", strconv.Itoa(cmd.Process.Pid), file), []byte(strconv.Itoa(value)), 0)
	}
	err := cmd.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%s (%w)", lastWord(words.String()), err)
	}
	return json.Unmarshal(out.Bytes(), v)
}

// lastWord is what a program has said of its end: why it crashed, or its last line.
func lastWord(words string) string {
	last := "no output"
	for line := range strings.Lines(words) {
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

// tail keeps the end of what is written to it.
type tail struct{ b []byte }

var _ io.Writer = (*tail)(nil)

func (t *tail) Write(b []byte) (int, error) {
	t.b = append(t.b, b...)
	t.b = t.b[max(0, len(t.b)-wordsMax):]
	return len(b), nil
}

func (t *tail) String() string { return string(t.b) }
