package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// memoryGroup makes a control group whose processes get no more memory than limit, in bytes, and returns the file that
// takes them.
func memoryGroup(t *testing.T, limit int) (procs string) {
	t.Helper()
	root := t.TempDir()
	if err := unix.Mount("cgroup2", root, "cgroup2", 0, ""); err != nil {
		t.Skipf("needs root and control groups, version 2: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) })
	if err := os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte("+memory"), 0); err != nil {
		t.Skipf("needs the memory controller of control groups, version 2: %v", err)
	}
	group, err := os.MkdirTemp(root, "pollux-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(group) })
	if err := os.WriteFile(filepath.Join(group, "memory.max"), []byte(strconv.Itoa(limit)), 0); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(group, "cgroup.procs")
}

// The kernel ends the process of a protected guest because there is no memory left for it. The guest goes on from its
// replica with all that was acknowledged and on the same connection, and operators read why.
func TestOutOfMemory(t *testing.T) {
	if !session(t) {
		return
	}
	procs := memoryGroup(t, 0)
	stage := newStage(t)
	conn := connect(t, stage)
	g, err := stage.AwaitProtected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	host := stage.Node(g.Primary)
	all, err := host.Processes()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		// What it has stays; what it needs from now on it does not get.
		if slices.Contains(p.Argv, "dataplane") {
			if err := os.WriteFile(procs, []byte(strconv.Itoa(p.PID)), 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	value := strings.Repeat("x", 2000)
	count := 0
	for after := g; after.Primary == g.Primary; {
		for range 50 {
			count++
			if r, err := conn.Do("SET", strconv.Itoa(count), value+strconv.Itoa(count)); err != nil || r.Type == lincheck.ErrorReply {
				t.Fatalf("SET %d: %v %v", count, r, err)
			}
		}
		if after, err = stage.Refresh(ctx); err != nil {
			t.Fatalf("after %d writes: %v", count, err)
		}
	}
	for i := 1; i <= count; i++ {
		if r, err := conn.Do("GET", strconv.Itoa(i)); err != nil || r.Text != value+strconv.Itoa(i) {
			t.Fatalf("GET %d: %q, %v", i, r.Text, err)
		}
	}
	t.Logf("%d writes, all there", count)
	var status console.ClusterStatus
	for !slices.ContainsFunc(status.Alarms, func(a string) bool {
		return strings.Contains(a, g.Primary+": ") && strings.Contains(a, "OOM killer")
	}) {
		if ctx.Err() != nil {
			t.Fatalf("no alarm reports it: %q", status.Alarms)
		}
		s, err := host.Client().Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		status = *s
	}
	if _, err := stage.AwaitProtected(t.Context()); err != nil {
		t.Fatal(err)
	}
	out, err := host.Command(t.Context(), "", "events", "--member", host.Config.Name)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if !strings.Contains(out, "a data-plane process has exited") || !strings.Contains(out, "OOM killer") {
		t.Errorf("the event log does not record why:\n%s", out)
	}
}
