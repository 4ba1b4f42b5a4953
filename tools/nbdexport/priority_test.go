package nbdexport

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestChildrenInheritTheLowPriority(t *testing.T) {
	const role = "POLLUX_TEST_PRIORITY"
	next := "export"
	switch os.Getenv(role) {
	case "export":
		LowerPriority()
		next = "program"
	case "program":
		if attr, err := unix.SchedGetAttr(0, 0); err != nil || attr.Policy != unix.SCHED_IDLE && (attr.Policy != unix.SCHED_BATCH || attr.Nice < backgroundNice) {
			t.Errorf("%+v, %v", attr, err)
		}
		return
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), role+"="+next)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
