package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// AddProc gives each program of a sandbox from OpenForVM /dev/fd, and a /proc with nothing but its own processes.
func (b *Box) AddProc() error {
	b.proc = true
	return b.do(func() error {
		return errors.Join(os.Mkdir(root+"/proc", 0o755), os.Symlink("/proc/self/fd", root+"/dev/fd"))
	})
}

// mountProcFirst puts off the change of user, because only a process inside a PID namespace can mount its /proc. The host's would show
// the programs of other sandboxes, which have the same user.
func mountProcFirst(cmd *exec.Cmd) {
	const script = `mount -n -t proc -o ro,nosuid,nodev,noexec,subset=pid proc /proc &&
exec setpriv --reuid "$0" --regid "$0" --clear-groups --inh-caps -all --pdeathsig KILL -- "$@"`
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", script, fmt.Sprint(user)}, cmd.Args...)
	cmd.SysProcAttr.Credential = nil
	cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWNS
}
