package process

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// silentProcess returns a process that never reports. Nothing reaps it before the test ends, so its exit never completes.
func silentProcess(t *testing.T) *Process {
	t.Helper()
	cmd := exec.Command("sleep", "infinity")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := newProcess(nil, ipc.ProcessConfig{}, filepath.Join(t.TempDir(), "g"+configSuffix), zap.NewNop(), func(any) {})
	p.proc = cmd.Process
	t.Cleanup(func() {
		p.Kill()
		_ = cmd.Wait()
	})
	return p
}

func awaitStopped(t *testing.T, p *Process) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !p.Stopped(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for the process to count as stopped")
		}
	}
}

func TestAKilledProcessHasStopped(t *testing.T) {
	p := silentProcess(t)
	if err := p.proc.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.killed = time.Now().Add(-time.Hour) // as if the signal had no effect
	if p.Stopped() {
		t.Error("a process that hangs counts as stopped")
	}
	p.Kill()
	awaitStopped(t, p)
}

// This needs no last status, which the daemon may have missed.
func TestAProcessThatClosesItsSocketHasStopped(t *testing.T) {
	p := silentProcess(t)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(filepath.Dir(p.path), "g"+socketSuffix)})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	go p.connectLoop(t.Context())
	for range 2 { // the daemon has noticed the first disconnection when it connects again
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if p.Stopped() {
			t.Error("a process that listens counts as stopped")
		}
		c.Close()
	}
	l.Close()
	awaitStopped(t, p)
}

func TestAllThreadsMustBeExiting(t *testing.T) {
	const gone, blocked = "Z 1 7 7 0 -1 4228108 0", "D 1 7 7 0 -1 4194368 0"
	for name, c := range map[string]struct {
		threads []string
		want    bool
	}{
		"one frees the memory": {[]string{gone, "R 1 7 7 0 -1 4195404 0"}, true},
		"one is in a write":    {[]string{gone, blocked}, false},
		"one can't be read":    {[]string{gone, ""}, false},
		"none could be listed": {nil, false},
	} {
		dir := t.TempDir()
		for i, stat := range c.threads {
			thread := filepath.Join(dir, fmt.Sprint(7+i))
			if err := os.Mkdir(thread, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(thread, "stat"), fmt.Appendf(nil, "%d (a) 4 4 4 4 4 4 4) %s\n", 7+i, stat), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := exiting(dir); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
