package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func open(t *testing.T) *Box {
	t.Helper()
	b, err := Open()
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
		t.Skipf("needs root and FUSE: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func TestWhatACommandHas(t *testing.T) {
	b := open(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	mine := filepath.Join(t.TempDir(), "mine")
	if err := os.WriteFile(mine, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SECRET", "x")
	for script, want := range map[string]string{
		"id -u; id -G; echo $$":                                              fmt.Sprintf("%d %[1]d 1", user),
		"setpriv --dump 2>&1 | grep no_new_privs":                            "no_new_privs: 1",
		"ls / | grep -v -e bin -e lib; ls /etc":                              "etc files usr mtab",
		"cat " + mine + " 2>&1 | grep -c 'No such'":                          "1",
		"for d in / /usr /etc; do test -w $d && echo $d; done; echo $SECRET": "",
		"ulimit -v; ulimit -c":                                               fmt.Sprint(maxMemory>>10, 0),
		fmt.Sprintf("(: </dev/tcp/127.0.0.1/%d) 2>&1 | grep -q unreachable && echo no", l.Addr().(*net.TCPAddr).Port): "no",
	} {
		out, err := b.Run(t.Context(), 1<<10, "bash", "-c", script)
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
			t.Errorf("%s: %q, not %q: %v", script, got, want, err)
		}
	}
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), root+filesDir) {
		t.Errorf("the host sees its mounts: %v", err)
	}
}

func TestACommandWritesADraft(t *testing.T) {
	b := open(t)
	d := NewDraft(strings.NewReader("old text"), 8, Limits{Size: 10, Changed: blockBytes})
	path, hide := b.Show(d)
	out, err := b.Run(t.Context(), 8, "sh", "-c", "cat $0; echo new >$0", path)
	if now, _ := io.ReadAll(io.NewSectionReader(d, 0, 99)); err != nil || string(out) != "old text" || string(now) != "new\n" {
		t.Errorf("it has read %q and written %q: %v", out, now, err)
	}
	hide()
	var f *Failure
	if _, err := b.Run(t.Context(), 8, "cat", path); !errors.As(err, &f) || f.Code != 1 || !strings.Contains(err.Error(), "No such file") {
		t.Errorf("a draft that is hidden: %v", err)
	}
	path, _ = b.Show(d)
	if _, err := b.Run(t.Context(), 8, "sh", "-c", "echo much too long >$0; true", path); err == nil || !strings.Contains(err.Error(), "beyond the end") {
		t.Errorf("a failure that the command hides: %v", err)
	}
}

// cancelling is a file whose reader is ended.
type cancelling context.CancelFunc

func (c cancelling) ReadAt(p []byte, _ int64) (int, error) {
	c()
	return len(p), nil
}

func TestACommandIsEnded(t *testing.T) {
	b := open(t)
	if _, err := b.Run(t.Context(), 1<<10, "yes"); !errors.Is(err, ErrTooLarge) {
		t.Errorf("endless output: %v", err)
	}
	// What it has started ends too: Run would wait for that one's output.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	path, _ := b.Show(NewDraft(cancelling(cancel), 1, Limits{}))
	if _, err := b.Run(ctx, 8, "sh", "-c", "sleep 3600 | { cat $0; sleep 3600; }", path); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	if _, err := b.Run(t.Context(), 8, "no-such-program"); err == nil || !strings.Contains(err.Error(), "not installed") {
		t.Errorf("a missing command: %v", err)
	}
}

// The test's binary is the job.
func TestJobHasAMemoryLimit(t *testing.T) {
	if Inside() {
		fmt.Print(len(make([]byte, JobMemory/4)))
		fmt.Print(len(make([]byte, JobMemory)))
		return
	}
	open(t)
	var out strings.Builder
	err := Reexec(t.Context(), Job{Args: []string{"-test.run=" + t.Name()}, Stdout: &out})
	if f, ok := errors.AsType[*Failure](err); !ok || !strings.Contains(f.Stderr, "memory") || out.String() != fmt.Sprint(JobMemory/4) {
		t.Errorf("allocated %q: %v", &out, err)
	}
}

func TestProcShowsOnlyOwnProcesses(t *testing.T) {
	open(t)
	b, err := OpenForVM(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := b.AddProc(); err != nil {
		t.Fatal(err)
	}
	out, err := b.Run(t.Context(), 1000, "sh", "-c", "cd /proc; echo * 3>/tmp/list >/dev/fd/3; cat /tmp/list; id -u; id -G; grep CapPrm self/status")
	if want := fmt.Sprintf("1 self thread-self\n%d\n%[1]d\nCapPrm:\t0000000000000000\n", user); err != nil || string(out) != want {
		t.Errorf("got %q, want %q: %v", out, want, err)
	}
}

func TestAFailedReadReachesTheCommand(t *testing.T) {
	b := open(t)
	path, _ := b.Show(NewDraft(strings.NewReader("short"), 1<<20, Limits{}))
	cmd, err := b.Start(t.Context(), func(cmd *exec.Cmd) { cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(""), io.Discard, io.Discard }, "cat", path)
	if err != nil || cmd.Wait() == nil {
		t.Errorf("cat has succeeded, or not started: %v", err)
	}
}

// libguestfs uses passt if `passt --help` exits with 0 or 1.
func TestPasstIsHidden(t *testing.T) {
	b, err := OpenForVM(nil)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
		t.Skipf("needs root and FUSE: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := b.do(func() error { return hideBinary("id") }); err != nil { // for hosts without passt
		t.Fatal(err)
	}
	for _, binary := range []string{"passt", "id"} {
		var f *Failure
		if _, err := b.RunGuestfs(t.Context(), maxTime, "sh", "-c", binary+" --help"); !errors.As(err, &f) || f.Code < 126 {
			t.Errorf("%s: %v", binary, err)
		}
	}
}
