package member

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// daemonArg makes the test's binary a daemon: ROLE FILE, with the whole configuration as JSON in the file.
const daemonArg = "pollux-test-daemon"

func runDaemon(role, file string) int {
	var cfg config.Config
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &cfg)
	}
	if err == nil {
		run := program.RunHost
		if role == "witness" {
			run = program.RunWitness
		}
		err = run(context.Background(), &cfg)
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

// inOwnProcess makes the machine's daemon run in a process of its own, which writes its log to a pipe and is killed at
// the end.
func (m *machine) inOwnProcess(role string, log *os.File, env ...string) {
	m.run = func(ctx context.Context, cfg *config.Config) error {
		b, err := json.Marshal(cfg)
		if err != nil {
			return err
		}
		file := filepath.Join(cfg.RunDir, "daemon.json")
		if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, b, 0o600); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, os.Args[0], daemonArg, role, file)
		cmd.Env, cmd.Stderr = append(os.Environ(), env...), log
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			return err
		}
		m.pid.Store(int64(cmd.Process.Pid))
		if err := cmd.Wait(); ctx.Err() == nil {
			return fmt.Errorf("the daemon's process ended: %w", err)
		}
		return nil
	}
}

// fillPipe fills a pipe that is not being read.
func fillPipe(t *testing.T, pipe *os.File) {
	t.Helper()
	fd, err := syscall.Open(fmt.Sprintf("/proc/self/fd/%d", pipe.Fd()), syscall.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	for _, n := range []int{4096, 1} {
		for err = nil; err == nil; {
			_, err = syscall.Write(fd, make([]byte, n))
		}
	}
}

// deafManager is a service manager that takes no word any more.
func deafManager(t *testing.T) (address string) {
	t.Helper()
	address = filepath.Join(t.TempDir(), "notify")
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: address, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	s, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(s)
	for err == nil {
		err = unix.Sendto(s, []byte("WATCHDOG=1"), 0, &unix.SockaddrUnix{Name: address})
	}
	return address
}

// A guest fails over as fast as usual while everything that may hang does: the logs of the new primary's host and of
// the leading witness are not read, their file systems do not respond (except for Raft's own log), the service manager
// accepts no notification, the kernel's watchdog can't be opened or written, and another guest's process is stalled.
func TestAFailoverWhateverHangs(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts")
	}
	files, dir := shim.Mount(t)
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()

	manager := deafManager(t)
	dog := filepath.Join(t.TempDir(), "watchdog") // whose opening does not end: it has no reader
	if err := unix.Mkfifo(dog, 0o600); err != nil {
		t.Fatal(err)
	}
	var logs []*os.File
	join := func(name, role string) *machine {
		m := newMachine(t, name)
		kept := filepath.Join(m.cfg.StateDir, "raft")
		m.cfg.StateDir = filepath.Join(dir, name)
		for _, d := range []string{kept, m.cfg.RaftDir()} {
			if err := os.MkdirAll(d, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := unix.Mount(kept, m.cfg.RaftDir(), "", unix.MS_BIND, ""); err != nil {
			t.Skipf("needs root: %v", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(m.cfg.RaftDir(), unix.MNT_DETACH) })
		if role == "host" {
			m.cfg.Fencing.Watchdog = dog
		}
		tok, err := a.client.Token(t.Context(), console.TokenRequest{Name: name, Role: role})
		if err == nil {
			_, err = Join(t.Context(), m.cfg, tok.Token)
		}
		if err != nil {
			t.Fatal(err)
		}
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close(); w.Close() })
		logs = append(logs, w)
		m.cfg.Log.Level = "info"
		m.inOwnProcess(role, w, "NOTIFY_SOCKET="+manager)
		m.start()
		return m
	}
	b, w := join("b", "host"), join("w", "witness")
	w.eventually("it leads", func() bool {
		s, err := w.client.Status(t.Context())
		return err == nil && s.Leader == "w" && s.Quorum.Tolerates == 1
	})
	for _, guest := range []string{"g", "still"} {
		if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: guest, Spec: spec(), Start: true}); err != nil {
			t.Fatal(err)
		}
	}
	g := a.sees("protected", protectedBy("a", "b"))
	var still *console.Guest
	a.eventually("the other one, too", func() (ok bool) {
		var err error
		still, err = a.client.Guest(t.Context(), "still")
		return err == nil && protectedBy("a", "b")(still)
	})

	for _, log := range logs {
		fillPipe(t, log)
	}
	goOn := files.Hang()
	t.Cleanup(goOn) // before the daemons are stopped
	pid := process(still, "b").PID
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	a.stop() // which is a lot to log, to note and to keep for those who remain
	a.start()
	a.catchesUp()
	a.stop()

	took := filepath.Join(b.cfg.ProcessDir(), "g"+tookSuffix)
	if _, err := os.Stat(took); err == nil {
		t.Fatal("b has taken over from a primary that is well")
	}
	died := time.Now() // on a busy machine b may be done before this goroutine goes on
	if err := syscall.Kill(process(g, "a").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for end := died.Add(limit); ; time.Sleep(time.Millisecond) {
		if _, err := os.Stat(took); err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("b has not taken over within %v", limit)
		}
	}
	after := time.Since(died)
	t.Logf("b has taken over after %v", after)
	if after > 4500*time.Millisecond { // ordinarily some hundredths of a second; who waits for any of that waits for five or for ever
		t.Errorf("the failover took %v", after)
	}
	b.eventually("it reports what is wrong", func() bool {
		return strings.Contains(b.alarms(), "this daemon's log can't be written")
	})
}
