// Package artifacts makes what lab machines are built from: kernels, initial RAM disks, data disks, binaries. Each is
// made once, and kept in .cache/lab of the working tree or in the user's cache directory.
package artifacts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated"
)

// Root is the working tree: the folder above the current one that has the go.mod.
func Root() string {
	dir, err := os.Getwd()
	for err == nil {
		if _, e := os.Stat(filepath.Join(dir, "go.mod")); e == nil {
			return dir
		}
		if dir == "/" {
			break
		}
		dir = filepath.Dir(dir)
	}
	return "."
}

// Cached is the path of something in the cache.
func Cached(name string) string { return filepath.Join(Root(), ".cache", "lab", name) }

// Shared is Cached for what takes minutes to build from Debian's packages. All working trees share it, so its name must include a digest of
// its recipe.
func Shared(name string) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return Cached(name)
	}
	return filepath.Join(dir, "pollux", name)
}

// Once runs f while no other process does so with this lock file.
func Once(lock string, f func() error) error {
	if err := os.MkdirAll(filepath.Dir(lock), 0o755); err != nil {
		return err
	}
	l, err := os.OpenFile(lock, os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := unix.Flock(int(l.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock, err)
	}
	return f()
}

// Tools are the commands that every emulated host needs, and the Debian packages that have them.
var Tools = map[string]string{
	"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static", "xz": "xz-utils", "apt-get": "apt", "dpkg": "dpkg", "go": "golang",
}

// Check reports what is missing on this machine.
func Check() error {
	for tool, pkg := range Tools {
		if _, err := Tool(tool); err != nil {
			return fmt.Errorf("%s (Debian package %s); `make lab` installs it", tool, pkg)
		}
	}
	return nil
}

// Tool returns the path of an executable. Users' paths often lack /sbin.
func Tool(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/sbin", "/sbin"} {
		if _, e := os.Stat(filepath.Join(dir, name)); e == nil {
			return filepath.Join(dir, name), nil
		}
	}
	return "", err
}

// Binary builds a binary of this module, static and without debugging symbols, and returns its path. The Go build
// cache makes the second time cheap.
func Binary(ctx context.Context, pkg string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	out := Cached("bin/" + filepath.Base(pkg))
	err := Once(out+".lock", func() error {
		cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", out, pkg)
		cmd.Dir = Root()
		// -test.coverprofile and the like of an outer `go test` are no business of this build.
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
		if b, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("go build %s: %w: %s", pkg, err, strings.TrimSpace(string(b)))
		}
		return nil
	})
	return out, err
}

// Libraries returns the files that a dynamically linked executable needs beside itself: one of this machine's, or of a
// Debian tree, where paths are the tree's and which needs root.
func Libraries(ctx context.Context, tree, executable string) ([]string, error) {
	if tree != "" {
		return emulated.Libraries(ctx, "chroot", tree, "ldd", executable)
	}
	return emulated.Libraries(ctx, "ldd", executable)
}
