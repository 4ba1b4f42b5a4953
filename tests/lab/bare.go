package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// bareCommands are those that dpkg and the packages' scripts call, and busybox lacks or has differently.
var bareCommands = []string{"dpkg", "dpkg-deb", "dpkg-split", "dpkg-query", "tar", "start-stop-daemon", "ldconfig"}

// bareFiles are on a bare machine's disk, by their path there.
func bareFiles(ctx context.Context) (map[string]string, error) {
	files := make(map[string]string)
	for _, name := range bareCommands {
		executable, err := exec.LookPath(name)
		if err != nil {
			if executable, err = exec.LookPath("/sbin/" + name); err != nil {
				return nil, fmt.Errorf("a command for bare machines, which are Debian's: %w", err)
			}
		}
		files["/usr/bin/"+name] = executable
		libraries, err := artifacts.Libraries(ctx, "", executable)
		if err != nil {
			continue // it is a static one
		}
		for _, l := range libraries {
			files[l] = l
		}
	}
	return files, nil
}

// Bare gives a machine a root of its own, with BusyBox and Debian's dpkg and without Pollux.
func (m *Machine) Bare(ctx context.Context) error {
	m.Root = filepath.Join(m.Dir, "root")
	for _, dir := range []string{"bin", "proc", "sys", "dev", "run", "tmp", "root", "etc", "var/log", "var/tmp", "var/lib/dpkg/info", "var/lib/dpkg/updates"} {
		if err := os.MkdirAll(filepath.Join(m.Root, dir), 0o755); err != nil {
			return err
		}
	}
	files, err := bareFiles(ctx)
	if err != nil {
		return err
	}
	busybox, err := artifacts.Tool("busybox")
	if err != nil {
		return err
	}
	files["/bin/busybox"] = busybox
	for to, from := range files {
		to = filepath.Join(m.Root, to)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		b, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(to, b, 0o755)
		}
		if err != nil {
			return fmt.Errorf("copy %s for %s: %w", from, m.Name, err)
		}
	}
	for name, text := range map[string]string{"etc/passwd": "root:x:0:0:root:/:/bin/sh\n", "etc/group": "root:x:0:\n", "var/lib/dpkg/status": ""} {
		if err := os.WriteFile(filepath.Join(m.Root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if out, err := exec.CommandContext(ctx, "chroot", m.Root, "/bin/busybox", "--install", "-s", "/bin").CombinedOutput(); err != nil {
		return fmt.Errorf("install busybox on %s: %w: %s", m.Name, err, out)
	}
	return nil
}
