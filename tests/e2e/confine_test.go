package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tools/demo"
)

// In every cluster of these tests, a system call that guests' processes are not known to need kills the process: an
// omission in the list shows as an unexpected failover.
func init() { os.Setenv(demo.StrictVariable, "1") }

// The processes that hold guests are shut in, on both hosts, and can't reach another guest's disk.
func TestProcessesAreConfined(t *testing.T) {
	needRealKVM(t, "the seccomp filter must allow its ioctls")
	if !session(t) {
		return
	}
	unix.Umask(0o077) // the daemons inherit it, as on a hardened host
	stage := newStage(t)
	for _, host := range []string{"a", "b"} {
		// A disk of another guest's, as far as the file system goes.
		foreign := filepath.Join(stage.Lab.Dir, host, "state", "guests", "other", "disk0.raw")
		if err := errors.Join(os.MkdirAll(filepath.Dir(foreign), 0o777), os.WriteFile(foreign, []byte("secret"), 0o666)); err != nil {
			t.Fatal(err)
		}
		for _, p := range processesWith(t, filepath.Join(stage.Lab.Dir, host)+"/", "dataplane") {
			checkConfined(t, p, foreign, stage.Lab.Dir, host)
		}
		// The one that writes its events sees the log, and has no capabilities either.
		for _, p := range processesWith(t, filepath.Join(stage.Lab.Dir, host)+"/", ipc.EventWriterSubcommand) {
			checkThreads(t, p, map[string]string{"CapEff": "0000000000000000", "CapBnd": "0000000000000000", "NoNewPrivs": "1", "Seccomp": "2"})
			if _, err := os.Stat(filepath.Join(p, "root", "etc")); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("host %s: the process for events sees /etc: %v", host, err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := stage.Await(ctx, "the primary reported that it is confined", func(s *ipc.Status) bool { return s.Confinement == "full" }); err != nil {
		t.Error(err)
	}
	checkEventWritersReplaced(ctx, t, stage)
}

// checkEventWritersReplaced kills the processes that write the guest's events. The daemons start others, without which
// no command is executed.
func checkEventWritersReplaced(ctx context.Context, t *testing.T, stage *demo.Stage) {
	t.Helper()
	for _, host := range []string{"a", "b"} {
		dir := filepath.Join(stage.Lab.Dir, host) + "/"
		for _, p := range processesWith(t, dir, ipc.EventWriterSubcommand) {
			pid, err := strconv.Atoi(filepath.Base(p))
			if err == nil {
				err = unix.Kill(pid, unix.SIGKILL)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		replaced := func() bool {
			for e, err := range audit.Read(filepath.Join(dir, "state", "events.jsonl"), audit.Filter{Guest: "ledger"}) {
				if err == nil && e.Kind == audit.Fault && strings.Contains(fmt.Sprint(e.Detail["what"]), "another takes its place") {
					return true
				}
			}
			return false
		}
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for !replaced() {
			select {
			case <-tick.C:
			case <-ctx.Done():
				t.Fatalf("timed out: host %s: no process writes the guest's events", host)
			}
		}
	}
	if err := stage.Switchover(ctx); err != nil {
		t.Errorf("a switchover after that: %v", err)
	}
}

// processesWith finds the directories in /proc of processes that have a word among their arguments and work in dir.
func processesWith(t *testing.T, dir, word string) (found []string) {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		b, err := os.ReadFile(filepath.Join(p, "cmdline"))
		if err != nil {
			continue // it has just ended
		}
		args := strings.Split(string(b), "\x00")
		if slices.Contains(args, word) && strings.Contains(string(b), dir) {
			found = append(found, p)
		}
	}
	if len(found) == 0 {
		t.Fatalf("no process %q works in %s", word, dir)
	}
	return found
}

func checkThreads(t *testing.T, proc string, want map[string]string) {
	t.Helper()
	threads, err := filepath.Glob(filepath.Join(proc, "task", "*", "status"))
	if err != nil || len(threads) == 0 {
		t.Fatalf("no threads: %v", err)
	}
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it has just ended
		}
		for line := range strings.SplitSeq(string(b), "\n") {
			key, value, _ := strings.Cut(line, ":")
			if w, ok := want[key]; ok && strings.TrimSpace(value) != w {
				t.Errorf("%s: %s is %q, want %q", path, key, strings.TrimSpace(value), w)
			}
		}
	}
}

func checkConfined(t *testing.T, proc, foreign, lab, host string) {
	t.Helper()
	var id, pid string // as it sees itself
	b, err := os.ReadFile(filepath.Join(proc, "status"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(b), "\n") {
		switch f := strings.Fields(line); {
		case len(f) == 5 && f[0] == "Uid:":
			id = f[1]
		case len(f) > 1 && f[0] == "NSpid:":
			pid = f[len(f)-1]
		}
	}
	if id == "" || id == "0" {
		t.Errorf("%s: it runs as user %q", proc, id)
	}
	ids := strings.Join([]string{id, id, id, id}, "\t")
	checkThreads(t, proc, map[string]string{
		"Uid": ids, "Gid": ids, "CapInh": "0000000000000000", "CapPrm": "0000000000000000", "CapEff": "0000000000000000", "CapBnd": "0000000000000000",
		"CapAmb": "0000000000000000", "NoNewPrivs": "1", "Seccomp": "2",
	})
	// All that there is of the host, as the process sees it.
	root := filepath.Join(proc, "root")
	if _, err := os.Stat(filepath.Join(root, foreign)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s: it sees another guest's disk: %v", proc, err)
	}
	seen := 0
	err = filepath.WalkDir(root+"/", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		inside := strings.TrimPrefix(path, root)
		if d.IsDir() {
			if info, err := d.Info(); err != nil || info.Mode()&0o011 == 0 {
				t.Errorf("%s: only root can enter %s: %v", proc, inside, err)
			}
			return nil
		}
		seen++
		if !strings.HasPrefix(inside, filepath.Join(lab, host, "state", "guests", "ledger")+"/") && !strings.HasPrefix(inside, filepath.Join(lab, host, "run", "certificates")+"/") {
			t.Errorf("%s: it sees %s", proc, inside)
		}
		if strings.HasSuffix(inside, "ca.key") {
			t.Errorf("%s: it sees the key of the cluster's CA", proc)
		}
		return nil
	})
	if err != nil || seen < 4 {
		t.Errorf("%s: it sees %d files: %v", proc, seen, err)
	}
	// And all that it has open: devices, sockets, its own files, and how long its own threads wait for a CPU.
	times, err := regexp.Compile(`^(/proc)?/(meminfo|` + pid + `/task/[0-9]+/schedstat)$`)
	if err != nil || pid == "" {
		t.Fatalf("%s: it has the number %q: %v", proc, pid, err)
	}
	fds, err := os.ReadDir(filepath.Join(proc, "fd"))
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		to, err := os.Readlink(filepath.Join(proc, "fd", fd.Name()))
		if err != nil {
			continue // it has just been closed
		}
		// The device and process file systems are not visible: their paths have lost their prefix, for /proc depending
		// on the kernel's version.
		own := strings.Contains(to, "/guests/ledger") || strings.HasPrefix(to, "/dev/") || to == "/net/tun" || to == "/kvm" || strings.HasPrefix(to, "/sys/fs/cgroup/") || strings.HasPrefix(to, "/memfd:") || times.MatchString(to)
		if filepath.IsAbs(to) && !own {
			t.Errorf("%s: it has %s open", proc, to)
		}
	}
}
