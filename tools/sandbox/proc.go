package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// AddProc gives each program in a sandbox from OpenForVM a /dev/fd, and a /proc that shows only its own processes.
func (b *Box) AddProc() error {
	b.proc = true
	return b.do(func() error {
		return errors.Join(os.Mkdir(root+"/proc", 0o755), os.Symlink("/proc/self/fd", root+"/dev/fd"))
	})
}

// mountProcFirst defers the change of user until /proc is mounted, which only a process inside the PID namespace can
// do. The host's /proc would expose the programs of other sandboxes, which run as the same user.
func mountProcFirst(cmd *exec.Cmd) {
	const script = `mount -n -t proc -o ro,nosuid,nodev,noexec,subset=pid proc /proc &&
exec setpriv --reuid "$0" --regid "$0" --clear-groups --inh-caps -all --pdeathsig KILL -- "$@"`
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", script, fmt.Sprint(user)}, cmd.Args...)
	cmd.SysProcAttr.Credential = nil
	cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWNS
}
