package e2e

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// moveVariable has the tests of moves prove more, and take longer: it is how many MiB of data the guest has.
const moveVariable = "POLLUX_E2E_MOVE_MIB"

// mover is three hosts and a guest on two of them, with a disk that its clients write to and one that is full of data.
type mover struct {
	*demo.Stage
	t       *testing.T
	mib     int
	long    bool
	clients *lincheck.Workload
	rest    func() // returns when the clients do
}

func newMover(t *testing.T) *mover {
	m := &mover{Stage: newStageWith(t, demo.Options{NoGuest: true}), t: t, mib: 96}
	if mib, err := strconv.Atoi(os.Getenv(moveVariable)); err == nil {
		m.mib, m.long = mib, true
	}
	m.must(m.AddHost(t.Context(), "c"))
	m.must(os.MkdirAll(m.dir("a"), 0o700))
	image, err := os.Create(filepath.Join(m.dir("a"), "disk1.raw"))
	m.must(err)
	_, err = io.CopyN(image, rand.NewChaCha8([32]byte{}), int64(m.mib)<<20)
	m.must(errors.Join(err, image.Close()))
	m.run("guest", "create", demo.GuestName, "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "128M", "--cpus", "1", "--disk", "size=64M",
		"--disk", fmt.Sprintf("size=%dM", m.mib), "--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24", "--start")
	m.protectedBy("a", "b")
	return m
}

func (m *mover) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mover) dir(host string) string { return m.Node(host).Config.GuestDir(demo.GuestName) }

// runOnWitness runs a command on the witness, which has no part in a move.
func (m *mover) runOnWitness(cmdArgs ...string) (string, error) {
	return m.Node("w").Command(m.t.Context(), "", cmdArgs...)
}

func (m *mover) run(cmdArgs ...string) string {
	m.t.Helper()
	out, err := m.runOnWitness(cmdArgs...)
	m.must(err)
	return out
}

func (m *mover) await(what string, wanted func(*console.Guest) bool) *console.Guest {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 3*time.Minute)
	defer cancel()
	g, err := m.AwaitGuest(ctx, what, wanted)
	m.must(err)
	return g
}

func (m *mover) protectedBy(primary, replica string) *console.Guest {
	m.t.Helper()
	return m.await(primary+" was protected by "+replica, func(g *console.Guest) bool {
		return g.State == "protected" && g.Primary == primary && g.Replica == replica
	})
}

// write has clients work until rest is called.
func (m *mover) write() {
	m.clients = &lincheck.Workload{Dial: m.Dial, Recorder: lincheck.NewRecorder(), Connections: 3, Think: 5 * time.Millisecond, Prefix: fmt.Sprint(time.Now().UnixNano())}
	done := make(chan error, 1)
	go func() { done <- m.clients.Run(m.t.Context(), 0) }()
	m.answers()
	m.rest = func() {
		m.t.Helper()
		m.answers()
		m.clients.Stop()
		m.must(errors.Join(<-done, m.clients.Verify(m.t.Context())))
		if report := lincheck.Check(m.clients.Recorder.Operations(), waitTimeout); !report.Good() || m.clients.Resets() > 0 {
			m.t.Errorf("the clients have found %+v, %v", report, m.clients.Failures())
		}
	}
}

// answers waits until every client has a reply to a request that it makes from now on.
func (m *mover) answers() {
	m.t.Helper()
	m.must(m.clients.Recorder.AwaitReplies(m.t.Context(), m.clients.Recorder.Now(), m.clients.Connections))
}

// same waits until two hosts have the same disks, without the help of the scrub.
func (m *mover) same(a, b string) {
	m.t.Helper()
	sum := func(host string) string {
		h := sha256.New()
		disks, _ := filepath.Glob(filepath.Join(m.dir(host), "disk*.raw"))
		for _, disk := range disks {
			f, err := os.Open(disk)
			m.must(err)
			_, err = io.Copy(h, f)
			m.must(errors.Join(err, f.Close()))
		}
		return fmt.Sprintf("%d disks: %x", len(disks), h.Sum(nil))
	}
	for end := time.Now().Add(waitTimeout); sum(a) != sum(b); { // a replica's disks lag behind
		if time.Now().After(end) {
			m.t.Fatalf("%s has %s, and %s has %s", a, sum(a), b, sum(b))
		}
	}
	m.await("a status", func(*console.Guest) bool { return true })
	if s := m.Primary(); s.DiskDiverged > 0 {
		m.t.Errorf("the scrub has found %d bytes that differ", s.DiskDiverged)
	}
}

// gap runs an operation that moves a's replica to a host, and returns how many MiB of the disks were compared while the
// guest was unprotected.
func (m *mover) gap(to string, runOnWitness func() error) (compared int) {
	m.t.Helper()
	received := func() uint64 {
		_, n, err := m.Node(to).Traffic(testbed.Replication)
		m.must(err)
		return n >> 20
	}
	term, begun, done := m.await("a status", func(*console.Guest) bool { return true }).Term, received(), make(chan error, 1)
	go func() { done <- runOnWitness() }()
	m.await("the replica was let go", func(g *console.Guest) bool { return g.Term > term })
	since, preseeded := time.Now(), received()
	m.await("the new one was synced", func(g *console.Guest) bool { return g.Mode == raftstate.Protected && g.Replica == to })
	took, all := time.Since(since), received()
	m.must(<-done)
	m.protectedBy("a", to)
	how := m.Primary().Filled
	m.t.Logf("to %s: %d MiB pre-seeded; without protection for %v, with %d MiB sent; disks synced %s", to, preseeded-begun, took.Round(100*time.Millisecond), all-preseeded, how)
	if _, err := fmt.Sscanf(how, "by record: %d of", &compared); err != nil {
		return 64 + m.mib
	}
	return compared
}

// forget deletes the old copy on a host, so that the next move there begins with nothing.
func (m *mover) forget(host string) {
	m.t.Helper()
	m.await(host+" had an old copy", func(g *console.Guest) bool { return len(g.OldCopies) == 1 && g.OldCopies[0].Host == host })
	m.must(os.RemoveAll(m.dir(host)))
}

// hosts returns such an operation.
func (m *mover) hosts(lists ...string) func() error {
	return func() (err error) {
		for _, list := range lists {
			_, failed := m.runOnWitness("guest", "hosts", demo.GuestName, list)
			err = errors.Join(err, failed)
		}
		return err
	}
}

// A replica moves under writing clients. The disk that is full of data is neither sent nor compared while the guest is without protection, the new host has
// what the primary has, and it takes over without a loss.
func TestAReplicaMoves(t *testing.T) {
	if !session(t) {
		return
	}
	m := newMover(t)
	m.write()
	if m.long { // for comparison: a replica that is let go first
		m.gap("c", m.hosts("a", "a,c"))
		m.gap("b", m.hosts("a", "a,b"))
		m.forget("c")
	}
	if compared := m.gap("c", m.hosts("a,c")); compared > 64 {
		t.Errorf("%d MiB were compared without protection", compared)
	}
	m.rest()
	m.same("a", "c")
	if g := m.protectedBy("a", "c"); g.Move != nil || !slices.Equal(g.Spec.Hosts, []string{"a", "c"}) {
		t.Errorf("the hosts are %v, and the move is %+v", g.Spec.Hosts, g.Move)
	}
	m.write()
	m.Ignore("a", true)
	m.must(m.Node("a").PowerOff())
	m.await("c had taken over", func(g *console.Guest) bool { return g.Primary == "c" })
	m.rest()
}

// Whatever happens while the disks are on their way, the old replica stays until they are there, and a move that is given up leaves nothing behind.
func TestAMoveWithFaults(t *testing.T) {
	if os.Getenv(moveVariable) == "" {
		t.Skip("takes minutes: set " + moveVariable)
	}
	if !session(t) {
		return
	}
	m := newMover(t)
	a, c := m.Node("a"), m.Node("c")
	index, err := c.Port(testbed.Replication)
	m.must(err)
	cable, err := net.InterfaceByIndex(index)
	m.must(err)
	// A token bucket, because not every kernel has the emulator that Impair takes.
	slow := func() {
		run(t, "", "tc", "qdisc", "replace", "dev", cable.Name, "root", "tbf", "rate", "6mbit", "burst", "128k", "limit", "1m").done(t)
	}
	quick := func() error { return exec.Command("tc", "qdisc", "del", "dev", cable.Name, "root").Run() }
	// underWay waits until another process on c than before has got some of the disks.
	var taker raftstate.ProcessID
	underWay := func() *console.Guest {
		t.Helper()
		sent := int64(-1)
		g := m.await("disks were on their way", func(g *console.Guest) bool {
			if g.Move == nil || g.Move.Copy == nil || g.Move.Copy.To == taker {
				return false
			}
			if sent < 0 {
				sent = g.Move.Copy.Sent
			}
			return g.Move.Copy.Sent > sent
		})
		taker = g.Move.Copy.To
		return g
	}
	begin := func() *console.Guest {
		t.Helper()
		m.run("guest", "hosts", demo.GuestName, "a,c", "--no-wait")
		return underWay()
	}
	nothingLeft := func(hosts ...string) *console.Guest {
		t.Helper()
		return m.await("nothing was left on c", func(g *console.Guest) bool {
			_, err := os.Stat(m.dir("c"))
			return errors.Is(err, os.ErrNotExist) && slices.Equal(g.Spec.Hosts, hosts) && len(g.Processes) == 2
		})
	}
	m.write()

	t.Log("the new host runs out of space")
	guests := c.Config.GuestsDir()
	restart := func(meanwhile func() error) { // a machine sees the mounts of the time at which it was switched on
		t.Helper()
		m.must(errors.Join(c.PowerOff(), os.MkdirAll(guests, 0o700), meanwhile(), c.Start()))
		m.await("c was back", func(*console.Guest) bool {
			_, err := m.runOnWitness("guest", "hosts", demo.GuestName, "a,c", "--dry-run")
			return err == nil
		})
	}
	restart(func() error { return unix.Mount("none", guests, "tmpfs", 0, "size=272M,mode=700") }) // the journal takes 256
	term := m.protectedBy("a", "b").Term
	if err := m.hosts("a,c")(); err == nil || !strings.Contains(err.Error(), "was abandoned: c lacks capacity") {
		t.Errorf("the operation ends with %v", err)
	}
	nothingLeft("a", "b")
	restart(func() error { return unix.Unmount(guests, 0) })

	t.Log("it is called off")
	slow()
	begin()
	if out := m.run("status"); !strings.Contains(out, "its replica is moving from b to c: ") || !strings.Contains(out, "% of the disks are copied") {
		t.Errorf("the status is\n%s", out)
	}
	m.run("guest", "hosts", demo.GuestName, "a,b")
	if g := nothingLeft("a", "b"); g.Term != term || g.Move != nil {
		t.Errorf("term %d after %d, move %+v", g.Term, term, g.Move)
	}

	t.Log("the new host loses power, the primary's daemon dies, a disk grows and another comes")
	begin()
	m.must(errors.Join(c.PowerOff(), c.Start()))
	underWay()
	m.must(errors.Join(a.KillDaemon(t.Context()), a.Start()))
	m.await("a's daemon was back", func(g *console.Guest) bool { return g.Move != nil && g.Move.Copy != nil })
	m.run("guest", "set", demo.GuestName, "--add-disk", "size=16M") // the ledger takes one only where it has booted
	underWay()
	m.run("guest", "set", demo.GuestName, "--disk-size", fmt.Sprintf("1=%dM", m.mib+32))
	if g := m.protectedBy("a", "b"); g.Term != term {
		t.Errorf("term %d after %d", g.Term, term)
	}
	if compared := m.gap("c", func() error {
		return errors.Join(quick(), m.hosts("a,c")())
	}); compared > 64 {
		t.Errorf("%d MiB were compared without protection", compared)
	}
	m.rest()
	m.same("a", "c")
	m.write()
	m.run("guest", "hosts", demo.GuestName, "a,b")
	m.protectedBy("a", "b")
	m.forget("c")

	t.Log("the old replica takes over")
	slow()
	begin()
	m.Ignore("a", true)
	m.must(a.PowerOff())
	m.await("it was given up", func(g *console.Guest) bool {
		return g.Move != nil && strings.Contains(g.Move.GivenUp, "b runs the guest")
	})
	m.must(quick())
	m.protectedBy("b", "c") // which the guest needs more than the list that it had
	if how := m.Primary().Filled; !strings.HasPrefix(how, "by comparison of all") {
		t.Errorf("b knows nothing of the copy, and has synced c %s", how)
	}
	m.rest()
	m.same("b", "c")
	m.write()
	m.Ignore("a", false)
	m.must(a.Start())
	m.must(m.AwaitVoters(t.Context()))
	m.run("guest", "hosts", demo.GuestName, "b,a") // over an old copy
	m.protectedBy("b", "a")
	m.run("guest", "switchover", demo.GuestName)
	m.protectedBy("a", "b")
	m.forget("c")

	t.Log("a switchover")
	slow()
	begin()
	m.run("guest", "switchover", demo.GuestName)
	nothingLeft("b", "a")
	m.run("guest", "switchover", demo.GuestName)
	m.protectedBy("a", "b")

	t.Log("maintenance that ends early")
	m.run("guest", "hosts", demo.GuestName, "a,b,c")
	m.run("host", "maintenance", "on", "b")
	underWay()
	m.run("host", "maintenance", "off", "b")
	nothingLeft("a", "b", "c")

	t.Log("maintenance, and a host that is replaced")
	m.must(quick())
	move := func(to string, cmdArgs ...string) {
		t.Helper()
		if compared := m.gap(to, func() error { _, err := m.runOnWitness(cmdArgs...); return err }); compared > 64 {
			t.Errorf("%v: %d MiB were compared without protection", cmdArgs, compared)
		}
	}
	move("c", "host", "maintenance", "on", "b")
	m.run("host", "maintenance", "off", "b")
	move("b", "member", "replace", "c", "b", "--yes")
	m.rest()
	m.same("a", "b")
}
