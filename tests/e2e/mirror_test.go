package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// mirrored is a cluster with a mirrored guest, and a client that counts in it.
type mirrored struct {
	*large
	conn  *lincheck.Conn
	count int64
}

func newMirrored(t *testing.T, silence time.Duration, create ...string) *mirrored {
	m := &mirrored{large: newLarge(t, demo.Options{Silence: silence}, 16<<20, append(create, "--mode", "mirror", "--restart-delay", "1s")...)}
	m.guest("hosts", "a,b")
	m.protected()
	m.reconnect()
	return m
}

// serves checks that the connection lives, and that no acknowledged write is lost.
func (m *mirrored) serves() {
	m.t.Helper()
	for range 20 {
		r, err := m.conn.Do("INCR", "count")
		if m.count++; err != nil || r.Number != m.count {
			m.t.Fatalf("INCR: %+v, %v; want %d", r, err, m.count)
		}
	}
}

func (m *mirrored) reconnect() {
	m.t.Helper()
	m.conn = m.connect()
	m.serves()
}

func (m *mirrored) until(what string, done func(*console.Guest) bool) *console.Guest {
	m.t.Helper()
	g, err := m.AwaitGuest(m.t.Context(), what, done)
	m.must(err)
	return g
}

func (m *mirrored) setMode(mode raftstate.OutputMode) *console.Guest {
	m.t.Helper()
	m.guest("mode", string(mode))
	m.until("the new mode", func(g *console.Guest) bool { m.serves(); return g.Assignment.Mirrored == (mode == raftstate.Mirror) })
	return m.protected()
}

// restartsOn waits for a failover that boots the guest.
func (m *mirrored) restartsOn(host string) {
	m.t.Helper()
	m.until("the restart", func(g *console.Guest) bool { return g.Primary == host && g.Assignment.Restarts() })
	m.reconnect()
}

// powerCut takes the primary's host away right after acknowledged writes, and brings it back.
func (m *mirrored) powerCut() {
	m.t.Helper()
	g := m.protected()
	m.serves()
	m.failOver(g.Primary)
	m.restartsOn(g.Replica)
	m.bringBack(g.Primary)
}

// process is the directory in /proc of the guest's process on a host.
func (m *mirrored) process(host string) string {
	all, err := m.Node(host).Processes()
	m.must(err)
	return fmt.Sprint("/proc/", all[slices.IndexFunc(all, func(p testbed.Process) bool { return slices.Contains(p.Argv, "dataplane") })].PID)
}

// guestMemory is how many bytes of the guest's memory a host has allocated.
func (m *mirrored) guestMemory(host string) (bytes int64) {
	files, _ := filepath.Glob(m.process(host) + "/fd/*")
	for _, f := range files {
		var st unix.Stat_t
		if name, _ := os.Readlink(f); strings.HasPrefix(name, "/memfd:pollux-") && unix.Stat(f, &st) == nil {
			bytes += st.Blocks * 512
		}
	}
	return bytes
}

func (m *mirrored) awaitFact(kind string) {
	m.t.Helper()
	m.must(m.Await(m.t.Context(), kind, func(s *ipc.Status) bool {
		return slices.ContainsFunc(s.Facts, func(f ipc.Fact) bool { return f.Kind == kind })
	}))
}

// A mirrored guest changes its mode and its host without losing a connection, and restarts with every acknowledged write.
func TestMirror(t *testing.T) {
	if !session(t) {
		return
	}
	m := newMirrored(t, 2*time.Second)
	m.must(m.Await(t.Context(), "epochs", func(s *ipc.Status) bool { return s.Epochs >= 20 }))
	if s := m.Primary(); s.DirtyPages != 0 || s.TimingsUs["pause"].Samples != 0 || m.guestMemory("b") != 0 {
		t.Errorf("%d dirty pages, %d pauses and %d bytes of memory on the mirror", s.DirtyPages, s.TimingsUs["pause"].Samples, m.guestMemory("b"))
	}
	before := m.protected()
	if m.setMode(raftstate.Checkpoints); m.guestMemory("b") == 0 {
		t.Error("the replica has no memory")
	}
	if g := m.setMode(raftstate.Mirror); g.Term != before.Term+2 {
		t.Errorf("two changes of mode lead from term %d to %d: the guest has lost its replica on the way", before.Term, g.Term)
	}
	m.await("b to free the memory", func() bool { return m.guestMemory("b") == 0 })

	m.must(m.Switchover(t.Context()))
	m.serves()
	m.await("a to free the memory", func() bool { return m.guestMemory("a") == 0 })
	m.guest("drill", append(drillOptions, "--probe", "tcp:6379")...)
	m.scatter(4)
	m.backUp("a")
	m.checkBackup("b")
	m.powerCut() // a boots a machine that has run before
}

// The same in combination with other operations and faults.
func TestMirrorFaults(t *testing.T) {
	if os.Getenv("POLLUX_LAB_TEST") == "" {
		t.Skip("runs in `make release-check`")
	}
	for name, run := range map[string]func(*mirrored){
		"link": (*mirrored).losesLink, "hot plug": (*mirrored).plugs, "suspend": (*mirrored).suspends,
		"slow replica": (*mirrored).fallsBack, "memory copy": (*mirrored).interruptsCopies, "move": (*mirrored).moves, "switch": (*mirrored).losesSwitch,
		"stall": (*mirrored).stalls, "blackout": (*mirrored).blacksOut,
		"withdrawn switchover": (*mirrored).withdrawsSwitchovers, "restart": (*mirrored).restartsOnRequest,
		"host shutdown": (*mirrored).leavesAHostThatShutsDown, "guest network": (*mirrored).losesGuestNetwork,
	} {
		t.Run(name, func(t *testing.T) { runMirrorFault(t, run) })
	}
}

// This is not a subtest of TestMirrorFaults, all of which a machine without KVM would then repeat in an emulated host.
func TestMirrorWithMemoryError(t *testing.T) {
	needRealKVM(t, "it reports damaged pages")
	runMirrorFault(t, (*mirrored).losesPage)
}

func runMirrorFault(t *testing.T, fault func(*mirrored)) {
	if session(t) {
		m := newMirrored(t, time.Second, append([]string{"--memory", "256M"}, sparseDisks...)...)
		fault(m)
		m.powerCut()
	}
}

// stalls freezes the primary's host until the status shows that the mirror is waiting. The connection survives.
func (m *mirrored) stalls() {
	m.guest("restart-delay", "1m")
	before := m.protected()
	m.must(m.Node("a").Freeze(m.t.Context()))
	m.await("the mirror to wait", func() bool {
		g, err := m.Node("b").Client().Guest(m.t.Context(), largeGuest)
		return err == nil && g.State == "deciding" && strings.Contains(g.Detail, "b restarts it unless a responds within 1m")
	})
	m.must(m.Node("a").Thaw())
	m.serves()
	m.until("a new term", func(g *console.Guest) bool { return g.Term > before.Term })
	m.protected()
	m.guest("restart-delay", "default")
}

// blacksOut takes the power from all members. The guest starts before the mirror is back.
func (m *mirrored) blacksOut() {
	before := m.protected()
	for _, host := range []string{"w", "a", "b"} { // without a quorum the guest stays mirrored
		m.must(m.Node(host).PowerOff())
	}
	m.Ignore("b", true)
	m.must(m.Node("w").Start())
	m.must(m.Node("a").Start())
	m.until("the start", func(g *console.Guest) bool { return g.Assignment.PrimaryTerm > before.Term })
	m.reconnect()
	m.bringBack("b")
}

// losesLink: with both hosts alive, nothing restarts.
func (m *mirrored) losesLink() {
	for range 3 {
		m.must(m.Node("a").Cut(testbed.Silent, testbed.Replication))
		m.serves()
		m.must(m.Node("a").Reconnect(testbed.Replication))
		m.protected()
	}
}

// losesSwitch takes the quorum away too. The primary's link is the last to return.
func (m *mirrored) losesSwitch() {
	leader := func(host string) string {
		s, err := m.Node(host).Client().Status(m.t.Context())
		m.must(err)
		return s.Leader
	}
	for _, host := range []string{"a", "b"} {
		m.must(m.Node(host).Cut(testbed.Silent, testbed.Cluster, testbed.Replication))
	}
	m.await("the loss of quorum", func() bool { return leader("a")+leader("b") == "" })
	m.must(m.Node("b").Reconnect())
	m.await("a quorum", func() bool { return leader("b") != "" })
	m.must(m.Node("a").Reconnect())
	m.serves()
}

func (m *mirrored) losesPage() {
	needsPoison(m.t)
	_, err := m.Node("a").Command(m.t.Context(), "", "fault", "inject", "memory", largeGuest, "--yes")
	m.must(err)
	m.restartsOn("b")
}

func (m *mirrored) plugs() {
	plugIn(m.t, m.Stage, m.protected())
	m.powerCut()
	m.must(m.Switchover(m.t.Context()))
	m.serves()
}

func (m *mirrored) suspends() {
	m.guest("suspend")
	m.guest("resume")
	m.serves()
	m.protected()
	m.guest("stop", "--yes")
	m.until("both disks to be current", func(g *console.Guest) bool { return g.Assignment.SecondDisk() == "b" })
	m.guest("start")
	m.reconnect()
}

func (m *mirrored) moves() {
	m.must(m.AddHost(m.t.Context(), "c"))
	m.guest("hosts", "a,c")
	m.until("the move", func(g *console.Guest) bool { m.serves(); return g.Replica == "c" })
}

// dirty has the guest write so many pages a second.
func (m *mirrored) dirty(rate int) {
	r, err := m.conn.Do("LEDGER.DIRTY", fmt.Sprint(rate), "4096")
	if err != nil || r.Type == lincheck.ErrorReply {
		m.t.Fatalf("LEDGER.DIRTY: %+v, %v", r, err)
	}
}

// limitLink limits replication to a host with a token bucket. Not every kernel has the emulator that Impair needs.
func (m *mirrored) limitLink(host, rate string) (lift func()) { return m.shapeLink(host, rate, "1m") }

func (m *mirrored) shapeLink(host, rate, queue string) (lift func()) {
	return setQueue(m.t, m.Node(host), "tbf", "rate", rate, "burst", "128k", "limit", queue)
}

// setQueue sets the qdisc of the replication link towards a machine.
func setQueue(t *testing.T, n *demo.Node, qdisc ...string) (restore func()) {
	port, err := n.Port(testbed.Replication)
	if err != nil {
		t.Fatal(err)
	}
	cable, err := net.InterfaceByIndex(port)
	if err != nil {
		t.Fatal(err)
	}
	run(t, "", append([]string{"tc", "qdisc", "replace", "dev", cable.Name, "root"}, qdisc...)...).done(t)
	return func() { run(t, "", "tc", "qdisc", "del", "dev", cable.Name, "root") } // the cable goes with a host that is off
}

func (m *mirrored) fallsBack() {
	m.guest("set", "--on-slow-replica", "mirror=1s")
	before := m.setMode(raftstate.Checkpoints)
	lift := m.shapeLink("b", "10mbit", "256k") // a simulated vCPU writes about 50 Mbit/s
	m.dirty(50000)
	m.awaitFact(ipc.FactFallback)
	m.until("the fallback", func(g *console.Guest) bool { return g.State == ipc.ModeMirrored })
	m.dirty(0)
	lift()
	if g := m.until("the return", func(g *console.Guest) bool { return g.State == "protected" }); g.Term != before.Term+2 {
		m.t.Errorf("the fallback leads from term %d to %d: the guest has lost its replica on the way", before.Term, g.Term)
	}
	m.setMode(raftstate.Mirror)
}

// interruptsCopies disturbs switchovers while they copy the memory.
func (m *mirrored) interruptsCopies() {
	during := func(disturb func(g *console.Guest)) (before *console.Guest, err error) {
		g, done := m.protected(), make(chan error, 1)
		used := m.guestMemory(g.Primary)
		m.dirty(50000)
		m.await("the guest to fill its memory", func() bool { return m.guestMemory(g.Primary) >= max(used, 32<<20) })
		m.dirty(0)
		lift := m.limitLink(g.Replica, "16mbit")
		go func() {
			_, err := m.Node("w").Command(m.t.Context(), "", "guest", "switchover", largeGuest)
			done <- err
		}()
		m.awaitFact(ipc.FactSwitchover)
		disturb(g)
		lift()
		return g, <-done
	}
	g, err := during(func(*console.Guest) { m.guest("reset", "--yes") })
	if m.reconnect(); err != nil || m.protected().Primary != g.Replica {
		m.t.Errorf("a reboot has stopped the switchover: %v", err)
	}
	g, err = during(func(g *console.Guest) { m.Ignore(g.Replica, true); m.must(m.Node(g.Replica).PowerOff()) })
	m.serves()
	if m.bringBack(g.Replica); err == nil || m.protected().Primary != g.Primary {
		m.t.Errorf("a switchover to a lost host: %v", err)
	}
	if _, err = during(func(*console.Guest) { m.guest("stop", "--force", "--yes") }); err == nil {
		m.t.Error("the switchover of a stopped guest has succeeded")
	}
	m.guest("start")
	m.reconnect()
	if g, err = during(func(g *console.Guest) { m.failOver(g.Primary) }); err == nil {
		m.t.Error("a restart passes for a switchover")
	}
	m.restartsOn(g.Replica)
	m.bringBack(g.Primary)
}
