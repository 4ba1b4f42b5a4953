package lab

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/demo"
)

// enter begins a command's life in a tree. Its mounts and processes end with it.
const enter = `mount -t proc proc "$0/proc" && cat /etc/resolv.conf >"$0/etc/resolv.conf" &&
exec chroot "$0" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/nowhere DEBIAN_FRONTEND=noninteractive "$@"`

// bare is the tree of a minimal Debian without a kernel and without KVM.
type bare string

func (b bare) command(ctx context.Context, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "unshare", append([]string{"--mount", "--pid", "--fork", "--kill-child", "sh", "-c", enter, string(b)}, argv...)...)
}

// A user has only the binary, on a machine without KVM. It prints what to install; after that, an ordinary user sees
// the demo.
func TestDemoOfTheBinaryAlone(t *testing.T) {
	Need(t)
	ctx := t.Context()
	polluxPath, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	b := bare(filepath.Join(t.TempDir(), "tree"))
	if out, err := exec.CommandContext(ctx, "mmdebstrap", "--variant=minbase", "bookworm", string(b)).CombinedOutput(); err != nil {
		t.Fatalf("mmdebstrap: %v\n%s", err, out)
	}
	content, err := os.ReadFile(polluxPath)
	if err == nil {
		err = errors.Join(os.WriteFile(filepath.Join(string(b), "usr/bin/pollux"), content, 0o755),
			os.WriteFile(filepath.Join(string(b), "etc/apt/apt.conf.d/yes"), []byte("APT::Get::Assume-Yes \"true\";\n"), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}

	out, err := b.command(ctx, "pollux", "demo").CombinedOutput()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	advice := strings.TrimSpace(lines[len(lines)-1])
	if err == nil || !strings.HasSuffix(advice, " qemu-system-x86 linux-image-cloud-amd64 redis-tools") {
		t.Fatalf("on a machine that has nothing: %v\n%s", err, out)
	}
	if out, err := b.command(ctx, "sh", "-c", advice).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", advice, err, out)
	}

	cmd := b.command(ctx, "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "pollux", "demo", "--fault", "power", "--keep", "-o", "json")
	var progress strings.Builder
	cmd.Stderr = &progress
	out, err = cmd.Output()
	t.Logf("%s", &progress)
	var result demo.Result
	if e := json.Unmarshal(out, &result); err != nil || e != nil {
		t.Fatalf("the demo: %v, %v\n%s", err, e, out)
	}
	if !result.Good() || result.Rounds != 1 || result.Acknowledged == 0 || len(result.Strikes) != 1 || !result.Strikes[0].HitPrimary {
		t.Errorf("the demo's result: %s", out)
	}
	// What was to be kept is at the reported path, and nothing else is left.
	left, err := os.ReadDir(filepath.Join(string(b), "tmp"))
	if err != nil || len(left) != 1 || !strings.Contains(progress.String(), "/tmp/"+left[0].Name()) {
		t.Fatalf("left behind: %v, %v", left, err)
	}
	for _, machine := range []string{"a", "b", "w"} {
		if _, err := os.Stat(filepath.Join(string(b), "tmp", left[0].Name(), machine, "pollux.toml")); err != nil {
			t.Error(err)
		}
	}
}
