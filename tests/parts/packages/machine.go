package packages

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// machine is a Debian with systemd, in a container without a network.
type machine struct {
	tree string
	init string // the process ID of its systemd, as this machine has it
}

// debian is the tree of such a machine, as an archive that is made once.
func debian(t *testing.T) string {
	t.Helper()
	recipe := []string{"--variant=minbase", "--include=systemd-sysv,dbus,iproute2,procps,needrestart", "bookworm"}
	archive := artifacts.Shared(fmt.Sprintf("debian-%08x.tar", crc32.ChecksumIEEE(fmt.Append(nil, recipe))))
	if _, err := os.Stat(archive); err == nil {
		return archive
	}
	if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
		t.Fatal(err)
	}
	made := fmt.Sprintf("%s.%d.tar", archive, os.Getpid()) // on the same file system, so that the rename is atomic
	defer os.Remove(made)
	output(t, exec.Command("mmdebstrap", append(recipe, made)...))
	output(t, exec.Command("mv", made, archive))
	return archive
}

func boot(t *testing.T, archive string) *machine {
	t.Helper()
	m := &machine{tree: filepath.Join(t.TempDir(), "tree")}
	if err := os.Mkdir(m.tree, 0o755); err != nil {
		t.Fatal(err)
	}
	output(t, exec.Command("tar", "xf", archive, "-C", m.tree))
	name := fmt.Sprintf("pollux-%d", os.Getpid())
	cmd := exec.Command("systemd-nspawn", "--register=no", "--keep-unit", "--private-network", "--console=pipe", "-M", name, "-D", m.tree, "--boot")
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }()
	t.Cleanup(func() {
		if m.init != "" {
			_ = m.command("systemctl", "poweroff").Run()
		}
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			_ = cmd.Process.Signal(syscall.SIGKILL)
			<-ended
		}
	})
	wait(t, "the machine is up", func() bool {
		select {
		case <-ended:
			t.Fatal("systemd-nspawn has ended")
		default:
		}
		if m.init == "" {
			out, _ := exec.Command("ps", "--ppid", fmt.Sprint(cmd.Process.Pid), "-o", "pid=").Output()
			m.init = strings.TrimSpace(string(out))
			return false
		}
		out, _ := m.command("systemctl", "is-system-running").Output()
		return strings.TrimSpace(string(out)) == "running"
	})
	m.run(t, "ip", "link", "set", "lo", "up")
	return m
}

// command is one inside the machine.
func (m *machine) command(args ...string) *exec.Cmd {
	environment := []string{"-t", m.init, "-a", "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}
	return exec.Command("nsenter", append(environment, args...)...)
}

// run runs a command that must succeed, and returns all its output.
func (m *machine) run(t *testing.T, args ...string) string {
	t.Helper()
	return output(t, m.command(args...))
}

// fails runs one that must not.
func (m *machine) fails(t *testing.T, args ...string) string {
	t.Helper()
	out, err := m.command(args...).CombinedOutput()
	if err == nil {
		t.Fatalf("%s succeeds:\n%s", strings.Join(args, " "), out)
	}
	return string(out)
}

// has reports whether a command in the machine succeeds now.
func (m *machine) has(args ...string) bool { return m.command(args...).Run() == nil }

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

func wait(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for !done() {
		select {
		case <-ctx.Done():
			t.Fatalf("it does not come about that %s", what)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// root is the directory of the repository.
func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
