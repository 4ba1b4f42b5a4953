package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	cacheDir = "/var/cache/pollux/guestfs"
	// applianceDir is the appliance's path in the sandbox.
	applianceDir = "/appliance"
)

// OpenForGuestfs is OpenForVM with the libguestfs appliance. It builds the appliance if the host's packages have
// changed. libguestfs would do that itself, but the sandbox sees neither the kernel nor the package database.
func OpenForGuestfs(ctx context.Context) (*Box, error) {
	debian, _ := filepath.Glob("/usr/lib/*/guestfs/supermin.d") // the patterns are valid
	others, _ := filepath.Glob("/usr/lib*/guestfs/supermin.d")
	recipes := append(debian, others...)
	if len(recipes) == 0 {
		return nil, errors.New("libguestfs has no appliance: reinstall libguestfs0 (Debian, Ubuntu) or libguestfs-appliance (RHEL, Fedora)")
	}
	built, marker := cacheDir+"/appliance", cacheDir+"/README.fixed" // the marker by which libguestfs recognizes a complete appliance
	if err := errors.Join(os.MkdirAll(cacheDir, 0o700), os.WriteFile(marker, nil, 0o600)); err != nil {
		return nil, err
	}
	build := exec.CommandContext(ctx, "supermin", "--build", "--if-newer", "--lock", cacheDir+"/lock", "--copy-kernel", "--format", "ext2", "-o", built, recipes[0])
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the libguestfs appliance in %s: %w: %s", cacheDir, err, textfmt.Short(string(out), 500))
	}
	inputs := map[string]string{applianceDir + "/README.fixed": marker}
	for _, name := range []string{"/kernel", "/initrd", "/root"} {
		inputs[applianceDir+name] = built + name
		// The copied kernel has its package's date, which would make supermin rebuild every time.
		if err := os.Chtimes(built+name, time.Time{}, time.Now()); err != nil {
			return nil, err
		}
	}
	return OpenForVM(inputs)
}

// GuestfsEnv returns the environment for a libguestfs program in a sandbox from OpenForGuestfs.
func GuestfsEnv() []string {
	return []string{"LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_PATH=" + applianceDir, "LIBGUESTFS_MEMSIZE=768", "TMPDIR=/tmp", "HOME=/tmp"}
}

// RunGuestfs runs a libguestfs program to completion, and returns the start of its output.
func (b *Box) RunGuestfs(ctx context.Context, limit time.Duration, binary string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%s timed out after %v", binary, limit))
	defer cancel()
	out, stderr := &bounded{limit: maxStderr, full: func() {}}, &bounded{limit: maxStderr, full: func() {}}
	cmd, err := b.Start(ctx, func(cmd *exec.Cmd) {
		cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = GuestfsEnv(), strings.NewReader(""), out, stderr
	}, binary, args...)
	if err != nil {
		return nil, fmt.Errorf("start %s in a sandbox: %w", binary, err)
	}
	return b.wait(ctx, cmd, binary, out, stderr)
}
