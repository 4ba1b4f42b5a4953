package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// OpenForVM is like Open, for a program that starts a VM. The sandbox also has /dev/kvm, a /tmp in memory, and inputs,
// as for Job.Inputs.
func OpenForVM(inputs map[string]string) (*Box, error) {
	return newBox(func(b *Box) error {
		if err := (Job{Inputs: inputs}).mountSources(); err != nil {
			return err
		}
		err := errors.Join(bindReadOnly("/etc/ld.so.cache"), bindReadOnly("/etc/alternatives"), copyDevices("/dev/null", "/dev/urandom", "/dev/kvm"),
			mountTmpfs("/tmp", unix.MS_NOEXEC, "size=2g,nr_inodes=1024,mode=1777"), os.Mkdir(root+"/var", 0o755), os.Symlink("/tmp", root+"/var/tmp"),
			bindReadOnly("/var/lib/usbutils/usb.ids")) // Debian has it outside /usr, and libosinfo fails without it
		if err != nil {
			return err
		}
		// libguestfs prefers passt for networking, but passt cannot create its user namespace in a chroot. Without
		// passt it falls back to QEMU's user networking.
		if err := hideBinary("passt"); err != nil {
			return err
		}
		fd, err := mountFUSE()
		if err != nil {
			return err
		}
		return b.files.serve(fd)
	})
}

// hideBinary makes an installed program unusable in the sandbox.
func hideBinary(name string) error {
	for _, dir := range filepath.SplitList(searchPath) {
		path := filepath.Join(root, dir, name)
		if _, err := os.Stat(path); err != nil {
			continue
		}
		if err := unix.Mount("/dev/null", path, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("hide %s: %w", name, err)
		}
	}
	return nil
}

// copyDevices creates nodes owned by the sandbox's user for those of the devices that exist on the host.
func copyDevices(paths ...string) error {
	err := errors.Join(os.Mkdir(root+"/dev", 0o755), unix.Mount("pollux", root+"/dev", "tmpfs", unix.MS_NOSUID|unix.MS_NOEXEC, "size=4k,mode=0755"))
	for _, path := range paths {
		if st := (unix.Stat_t{}); err == nil && unix.Stat(path, &st) == nil {
			err = errors.Join(unix.Mknod(root+path, unix.S_IFCHR|0o600, int(st.Rdev)), os.Chown(root+path, user, user))
		}
	}
	return err
}

// Start starts a program that may run until ctx is done. prepare sets its standard streams and environment.
func (b *Box) Start(ctx context.Context, prepare func(*exec.Cmd), binary string, args ...string) (*exec.Cmd, error) {
	path, err := Find(binary)
	limiter, errLimiter := Find("prlimit")
	if err := errors.Join(err, errLimiter); err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, limiter, append([]string{fmt.Sprint("--data=", JobMemory), fmt.Sprint("--nproc=", maxProcesses), "--core=0", "--", path}, args...)...)
	prepare(cmd)
	cmd.Env = append(cmd.Env, "PATH="+searchPath)
	return cmd, b.start(cmd)
}
