package files

import (
	"log"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts"
)

// TestMain runs the tests in a mount namespace without /dev/kvm if that is kvm_pvm. It can't run the kernel of libguestfs, which
// would hang instead of falling back to emulation.
func TestMain(m *testing.M) {
	_, notPVM := os.Stat("/sys/module/kvm_pvm")
	device, missing := os.Stat("/dev/kvm")
	null, _ := os.Stat(os.DevNull)
	if os.Getenv(parts.Variable) != "1" || notPVM != nil || missing != nil || os.SameFile(device, null) {
		os.Exit(m.Run())
	}
	cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-c", `mount --bind /dev/null /dev/kvm && exec "$@"`, "sh"}, os.Args...)...)
	log.Fatal("hide kvm_pvm: ", syscall.Exec(cmd.Path, cmd.Args, os.Environ()))
}
