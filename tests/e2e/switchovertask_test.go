package e2e

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// slowCopies makes a memory copy to b take about a minute.
func (m *mirrored) slowCopies() (lift func()) {
	m.dirty(50000)
	m.await("the guest to fill its memory", func() bool { return m.guestMemory("a") >= 64<<20 })
	m.dirty(0)
	return m.shapeLink("b", "10mbit", "256k") // a longer queue would pass for silence
}

func (m *mirrored) expectOutput(host, want string, args ...string) {
	m.t.Helper()
	if out, err := m.Node(host).Command(m.t.Context(), "", args...); err != nil || !strings.Contains(out, want) {
		m.t.Fatalf("%v: %q, %v; want %q", args, out, err, want)
	}
}

func (m *mirrored) task(what string, is func(console.Task) bool) (found console.Task) {
	m.t.Helper()
	m.await(what, func() bool {
		all, err := m.Node("w").Client().Tasks(m.t.Context(), console.TasksQuery{})
		return err == nil && slices.ContainsFunc(all.Tasks, func(t console.Task) bool { found = t; return t.What == "switchover" && is(t) })
	})
	return found
}

func (m *mirrored) copyingTask() console.Task {
	m.t.Helper()
	return m.task("a memory copy", func(t console.Task) bool { return t.Open() && t.Percent != nil })
}

// stays checks that a task ends with its memory copy, and that the guest has not moved.
func (m *mirrored) stays(task console.Task, state tasks.State, detail string) {
	m.t.Helper()
	if t := m.task("the task's end", func(t console.Task) bool { return t.ID == task.ID && !t.Open() && t.State != tasks.Begun }); t.State != state || !strings.Contains(t.Detail, detail) {
		m.t.Fatalf("%+v; want %s: %s", t, state, detail)
	}
	m.must(m.Await(m.t.Context(), "the copy's end", func(s *ipc.Status) bool { return s.Fact(ipc.FactMemoryCopy, ipc.FactSwitchover) == nil }))
	if g := m.protected(); g.Primary != "a" {
		m.t.Fatalf("the guest has moved after %+v", task)
	}
	m.serves()
}

func (m *mirrored) withdrawsSwitchovers() {
	lift := m.slowCopies()
	begin := func() console.Task { m.guest("switchover", "--no-wait"); return m.copyingTask() }

	// Cancelled before any progress (KubeVirt issue 2228), and after the command was repeated.
	m.guest("switchover", "--no-wait")
	m.guest("switchover", "--no-wait")
	task := m.task("the task", func(t console.Task) bool { return t.Stop != nil })
	m.expectOutput("b", "", "tasks", "stop", task.ID)
	m.stays(task, tasks.Stopped, "by ")

	// The end of a maintenance ends its evacuation (KubeVirt issue 9585).
	m.expectOutput("w", "", "host", "maintenance", "on", "a", "--no-wait")
	task = m.copyingTask()
	m.expectOutput("w", "", "host", "maintenance", "off", "a")
	m.stays(task, tasks.Stopped, "no longer holds")

	task = begin()
	m.expectOutput("w", "can be powered off", "host", "maintenance", "on", "b")
	m.stays(task, tasks.Failed, "b is in maintenance")
	m.expectOutput("w", "", "host", "maintenance", "off", "b")

	task = begin()
	m.must(m.Node("a").SignalDaemon(unix.SIGTERM))
	<-m.Node("a").DaemonDone()
	m.must(m.Node("a").Start())
	m.stays(task, tasks.Stopped, "the daemon stopped")

	task = begin()
	m.must(m.Node("b").Cut(testbed.Unplugged, testbed.LAN))
	m.task("the task's end", func(t console.Task) bool { return t.ID == task.ID && !t.Open() })
	m.must(m.Node("b").Reconnect(testbed.LAN))
	m.stays(task, tasks.Failed, "network")
	lift()
}

// restartsCleanly checks that the guest has powered itself off on one host, which counts as no fault, and runs on the other.
func (m *mirrored) restartsCleanly(from, to string) {
	m.t.Helper()
	m.restartsOn(to)
	m.until("a planned restart", func(g *console.Guest) bool { return g.Assignment.HandedOver == g.Assignment.PrimaryTerm })
	m.await("the guest's power-off", func() bool {
		events, _ := m.Node(from).Client().Events(m.t.Context(), 1000, largeGuest)
		return slices.ContainsFunc(events, func(e console.Event) bool {
			return e.Host == from && audit.Kind(e.Kind) == audit.GuestStop && e.Detail["reason"] == ipc.StopPoweroff
		})
	})
}

// restartsOnRequest overtakes a live switchover (XCP-ng issue 141), and then restarts a fault-tolerant guest.
func (m *mirrored) restartsOnRequest() {
	lift := m.slowCopies()
	m.guest("switchover", "--no-wait")
	m.copyingTask()
	m.guest("switchover", "--restart")
	m.restartsCleanly("a", "b")
	lift()
	m.protected()
	m.setMode(raftstate.Checkpoints)
	m.guest("switchover", "--restart")
	m.restartsCleanly("b", "a")
	m.setMode(raftstate.Mirror)
}

// leavesAHostThatShutsDown has a fault-tolerant guest whose memory is still being copied.
func (m *mirrored) leavesAHostThatShutsDown() {
	lift := m.slowCopies()
	m.guest("mode", string(raftstate.Checkpoints))
	m.expectOutput("w", "would shut down and restart on b", "host", "show", "a")
	m.expectOutput("a", "would shut down and restart on b", "host-shutdown", "--dry-run")
	m.expectOutput("a", "it has shut down, and restarts on b", "host-shutdown", "--yes")
	m.restartsCleanly("a", "b")
	lift()
	m.must(m.Node("a").PowerOff())
	m.bringBack("a")
	m.setMode(raftstate.Mirror)
}

func (m *mirrored) losesGuestNetwork() {
	lift := m.slowCopies()
	m.guest("restart-delay", "default")
	m.must(m.Node("a").Cut(testbed.Unplugged, testbed.LAN))
	m.restartsCleanly("a", "b")
	m.await("downtime in the report", func() bool {
		all, _ := m.Node("w").Client().Coverage(m.t.Context(), "")
		return slices.ContainsFunc(all, func(c console.Coverage) bool {
			return slices.ContainsFunc(c.Causes, func(c availability.Cause) bool { return c.Down && c.Code == health.NetworkLost })
		})
	})
	lift()
	m.must(m.Node("a").Reconnect(testbed.LAN))
	m.guest("restart-delay", "1s")
}
