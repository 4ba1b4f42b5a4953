package member

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// slowKillArg makes the test binary run killSlowly.
const slowKillArg = "kill-slowly"

// killSlowly kills a process, and keeps its exit from completing until standard input ends: the kernel reports a
// traced process's exit to its parent only after the tracer's.
func killSlowly(arg string) {
	runtime.LockOSThread() // the tracer is a thread
	pid, err := strconv.Atoi(arg)
	if err == nil {
		err = unix.PtraceSeize(pid)
	}
	if err == nil {
		err = unix.Kill(pid, unix.SIGKILL)
	}
	fmt.Println(err)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// A killed process may take minutes to free its memory, and its last status says that it is the primary.
func TestASlowExitFencesNoHost(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	a.stop()
	a.cfg.Fencing.Watchdog = filepath.Join(t.TempDir(), "watchdog")
	succeeds(t, os.WriteFile(a.cfg.Fencing.Watchdog, nil, 0o600))
	a.start()
	a.catchesUp()
	b.stop()
	dir := b.fenceable("a")
	b.start()
	b.catchesUp()
	a.make("g", spec(), protectedBy("a", "b")) // only now: a tracer can't hide the exit of an adopted process
	g := b.sees("protected", protectedBy("a", "b"))
	armed := func(want bool) func() bool {
		return func() bool {
			f, err := a.client.Fencing(t.Context())
			return err == nil && f.Watchdog.Armed == want
		}
	}
	a.eventually("the watchdog is armed", armed(true))

	tracer := exec.CommandContext(t.Context(), os.Args[0], slowKillArg, strconv.Itoa(process(g, "a").PID))
	hold, err := tracer.StdinPipe()
	succeeds(t, err)
	out, err := tracer.StdoutPipe()
	succeeds(t, err)
	succeeds(t, tracer.Start())
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "<nil>\n" {
		t.Fatalf("trace and kill the process: %s", line)
	}
	b.eventually("the fencing has ended", func() bool { return b.report("a") == "not-needed" || b.report("a") == "off" })
	if p := power(t, dir); p != "on" {
		t.Fatalf("a is %s", p)
	}
	a.eventually("the watchdog is disarmed", armed(false))
	succeeds(t, hold.Close())
	succeeds(t, tracer.Wait())
	b.sees("protected by a", protectedBy("b", "a"))
}
