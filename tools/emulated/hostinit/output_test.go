package hostinit

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestOutputIsWholeAfterTheDeadline(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	const rest = "the end of a report"
	if _, err := w.WriteString(rest); err != nil {
		t.Fatal(err)
	}
	if err := r.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	if relay(&got, r); got.String() != rest {
		t.Errorf("passed on: %q", got.String())
	}
}

func TestACommandEndsBeforeWhatItLeavesBehind(t *testing.T) {
	cmd := exec.Command("sh", "-c", "echo said; echo complained >&2; sleep 86400 & exit 3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stdout, stderr strings.Builder
	wait, err := startRelayed(cmd, &stdout, &stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }()
	if code, err := exitCode(wait()); code != 3 || err != nil || stdout.String() != "said\n" || stderr.String() != "complained\n" {
		t.Errorf("code %d (%v), output %q and %q", code, err, stdout.String(), stderr.String())
	}
}
