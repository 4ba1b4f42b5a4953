package member

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// detail returns the detail that a host's process reports about itself.
func detail(g *console.Guest, host string) string {
	if s := process(g, host).Status; s != nil {
		return s.Detail
	}
	return ""
}

// checkOperations tests the operations that an operator may request for a protected guest that runs on a, with its
// replica on b.
func checkOperations(t *testing.T, a, b, w *machine) {
	t.Helper()
	ctx := t.Context()

	// A link fails at the end that was named, once it is confirmed, and nothing else does.
	fault := console.FaultRequest{Fault: "link", Copy: "replica", Link: &ipc.LinkFault{Link: 0, Kind: ipc.LinkCut, Seconds: 1}}
	if _, err := w.client.Fault(ctx, "g", fault); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("a fault in a guest that is no test guest: %v", err)
	}
	fault.Confirm = "g"
	if _, err := w.client.Fault(ctx, "g", fault); err != nil {
		t.Fatal(err)
	}
	a.sees("b's process has the command", func(g *console.Guest) bool {
		return strings.Contains(detail(g, "b"), ipc.CommandLinkFault) && !strings.Contains(detail(g, "a"), ipc.CommandLinkFault)
	})
	fault.Link.Link = 1
	if _, err := w.client.Fault(ctx, "g", fault); !isCode(err, console.CodeRefused) {
		t.Errorf("the second of one link: %v", err)
	}
	fault.Link.Link, fault.Link.Seconds = ipc.AllLinks, 3601
	if _, err := w.client.Fault(ctx, "g", fault); !isCode(err, console.CodeRefused) {
		t.Errorf("a fault for more than an hour: %v", err)
	}

	// The policy for a slow replica is changed while the guest runs.
	if _, err := w.client.SetSlow(ctx, "g", console.SetSlowRequest{DropReplicaMS: 10}); !isCode(err, console.CodeInvalid) {
		t.Errorf("a replica that is dropped after 10 ms: %v", err)
	}
	if g, err := w.client.SetSlow(ctx, "g", console.SetSlowRequest{DropReplicaMS: 5000, DryRun: true}); err != nil || g.Spec.DropReplicaMS != 0 {
		t.Errorf("a dry run: %+v %v", g, err)
	}
	if _, err := w.client.SetSlow(ctx, "g", console.SetSlowRequest{DropReplicaMS: 5000}); err != nil {
		t.Fatal(err)
	}
	a.sees("the processes know of it", func(g *console.Guest) bool {
		return protectedBy("a", "b")(g) && g.Spec.DropReplicaMS == 5000 && strings.Contains(detail(g, "a"), "drops after 5000 ms")
	})

	// Lockstep reports its cost before it is switched on.
	if _, err := w.client.SetMode(ctx, "g", console.SetModeRequest{Mode: "colo"}); !isCode(err, console.CodeInvalid) {
		t.Errorf("a mode that does not exist: %v", err)
	}
	if g, err := w.client.SetMode(ctx, "g", console.SetModeRequest{Mode: raftstate.Lockstep, DryRun: true}); err != nil || g.Spec.Mode != "" || len(g.Warnings) != 1 {
		t.Errorf("a dry run: %+v %v", g, err)
	}

	// And what becomes of a guest that has died.
	if _, err := w.client.SetPanic(ctx, "g", console.SetPanicRequest{OnPanic: "explode"}); !isCode(err, console.CodeInvalid) {
		t.Errorf("a guest that explodes: %v", err)
	}
	if g, err := w.client.SetPanic(ctx, "g", console.SetPanicRequest{OnPanic: raftstate.PanicKeep, DryRun: true}); err != nil || g.Spec.OnPanic != "" {
		t.Errorf("a dry run: %+v %v", g, err)
	}
	if g, err := w.client.SetPanic(ctx, "g", console.SetPanicRequest{OnPanic: raftstate.PanicKeep}); err != nil || g.Spec.OnPanic != raftstate.PanicKeep {
		t.Errorf("%+v %v", g, err)
	}

	// The replica's process hangs as requested, but only while there is a daemon to end the hang; a daemon that finds a
	// hanging process ends the hang.
	hang := console.FaultRequest{Fault: "process", Copy: "replica", Confirm: "g", Process: &ipc.ProcessFault{Kind: ipc.ProcessHangs, Seconds: 60}}
	if _, err := w.client.Fault(ctx, "g", hang); err != nil {
		t.Fatal(err)
	}
	replica := process(a.sees("protected", protectedBy("a", "b")), "b").PID
	b.hangs(replica, true)
	b.stop()
	b.hangs(replica, false)
	if err := syscall.Kill(replica, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	b.hangs(replica, true)
	b.start()
	b.hangs(replica, false)
	hang.Process.Seconds = 61
	if _, err := w.client.Fault(ctx, "g", hang); !isCode(err, console.CodeRefused) {
		t.Errorf("a hang of more than a minute: %v", err)
	}

	// The primary's process is killed.
	b.catchesUp()
	a.sees("protected", protectedBy("a", "b"))
	if _, err := w.client.Fault(ctx, "g", console.FaultRequest{Fault: "process", Confirm: "g", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}}); err != nil {
		t.Fatal(err)
	}
	b.sees("b has taken over and is protected by a", protectedBy("b", "a"))
}

// hangs waits until a process stands still, or goes on.
func (m *machine) hangs(pid int, wanted bool) {
	m.t.Helper()
	m.eventually(fmt.Sprintf("process %d hangs: %v", pid, wanted), func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			m.t.Fatal(err)
		}
		return strings.Contains(string(stat), ") T ") == wanted
	})
}
