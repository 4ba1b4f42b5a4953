package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// program is the Program that the members in the tests run.
var program = Program{Version: "dev"}

// limit bounds waits for what must come about: on a machine with ten times the work that it can do, three members need minutes to meet.
const limit = 4 * time.Minute

type machine struct {
	t      *testing.T
	cfg    *config.Config
	run    func(context.Context, *config.Config) error
	client *console.Client
	cancel context.CancelFunc
	done   chan error
	pid    atomic.Int64 // of its daemon, where that has a process of its own
}

// addresses counts those that tests have been given.
var addresses atomic.Uint32

// freeAddress returns an address that stays free until the test listens on it: no other test gets an address of this
// machine, and no outgoing connection uses it.
func freeAddress(t *testing.T) string {
	t.Helper()
	n := addresses.Add(1)
	l, err := net.Listen("tcp", fmt.Sprintf("127.88.%d.%d:0", n/250%250, n%250+1))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	dir, err := os.MkdirTemp("", "px") // short: control sockets have short paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	port := func() string { return freeAddress(t) }
	level := "error"
	if os.Getenv("POLLUX_TEST_LOG") != "" {
		level = "info"
	}
	cfg := config.Config{
		Name: name, StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"),
		ClusterAddress: port(), GossipAddress: port(), ReplicationAddress: "127.0.0.1",
		Timeouts: config.Timeouts{Propose: config.Duration(20 * time.Second)}, // the rest as installed: a busy machine takes longer to decide
		Log:      config.Log{Level: level},
		Shutdown: config.Shutdown{Guests: config.ShutdownStay},
		Program:  []string{os.Args[0]},
	}.WithDefaults()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	m := &machine{t: t, cfg: &cfg, run: program.RunHost, client: console.NewClient(cfg.Socket())}
	// Once its daemon has stopped, which would start them again, none of its processes outlives the test.
	t.Cleanup(func() { killAll(m) })
	return m
}

// start runs the daemon until it answers. A new member also catches up, as it refuses users and some requests until then. A later start may be
// without quorum, so it does not wait for that.
func (m *machine) start() {
	m.t.Helper()
	first := m.done == nil
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.done = cancel, make(chan error, 1)
	cfg := *m.cfg // a test may change the machine's for the next start while this daemon reads its own
	run := func() { m.done <- m.run(ctx, &cfg) }
	go run()
	portsFree := time.Now().Add(limit / 2)
	m.eventually("the daemon answers", func() bool {
		select {
		case err := <-m.done:
			// A child of another test can hold a copy of a closed listener until its exec is complete. A leaked one stays in use.
			if strings.Contains(fmt.Sprint(err), "another program has the port") && time.Now().Before(portsFree) {
				m.t.Logf("%s starts again: %v", m.cfg.Name, err)
				go run()
				return false
			}
			m.cancel = nil // nothing is left to stop
			m.t.Fatalf("%s ended: %v", m.cfg.Name, err)
		default:
		}
		_, err := m.client.Status(m.t.Context())
		return err == nil
	})
	m.t.Cleanup(m.stop)
	if first {
		m.catchesUp()
	}
}

func (m *machine) stop() {
	if m.cancel == nil {
		return
	}
	m.cancel()
	if err := <-m.done; err != nil {
		m.t.Errorf("%s: %v", m.cfg.Name, err)
	}
	// A process that another test starts at the same time holds copies of the daemon's sockets until it calls exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	m.cancel = nil
}

// catchesUp waits until a daemon that was started again knows what the cluster has decided.
func (m *machine) catchesUp() {
	m.t.Helper()
	m.eventually("it has caught up", func() bool {
		s, err := m.client.Status(m.t.Context())
		return err == nil && s.Quorum.Healthy
	})
}

func (m *machine) eventually(what string, ok func() bool) {
	m.t.Helper()
	deadline := time.Now().Add(limit)
	for asked := time.Now(); !ok(); asked = time.Now() {
		if time.Now().After(deadline) {
			s, err := m.client.Status(m.t.Context())
			m.t.Fatalf("%s: %s: not within %v; status %+v %v", m.cfg.Name, what, limit, s, err)
		}
		// A poll, not a wait. Most questions go to all members: the slower they answer, the more time they get for their work.
		time.Sleep(20*time.Millisecond + min(2*time.Since(asked), 200*time.Millisecond))
	}
}

// sees waits until the guest is as wanted, and returns it.
func (m *machine) sees(what string, ok func(*console.Guest) bool) *console.Guest {
	m.t.Helper()
	var g *console.Guest
	m.eventually(what, func() bool {
		var err error
		g, err = m.client.Guest(m.t.Context(), "g")
		return err == nil && ok(g)
	})
	return g
}

func protectedBy(primary, replica string) func(*console.Guest) bool {
	return func(g *console.Guest) bool {
		return g.State == "protected" && g.Primary == primary && g.Replica == replica && len(g.Processes) == 2
	}
}

// process finds the guest's process on a host.
func process(g *console.Guest, host string) console.Process {
	i := slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Host == host })
	if i < 0 {
		return console.Process{}
	}
	return g.Processes[i]
}

func joinAs(t *testing.T, founder *machine, name, role string, with ...func(*machine)) *machine {
	t.Helper()
	m := newMachine(t, name)
	for _, f := range with {
		f(m)
	}
	tok, err := founder.client.Token(t.Context(), console.TokenRequest{Name: name, Role: role})
	if err != nil {
		t.Fatal(err)
	}
	r, err := Join(t.Context(), m.cfg, tok.Token)
	if err != nil || r.Role != role || r.Issuer != founder.cfg.Name {
		t.Fatalf("join: %+v %v", r, err)
	}
	if role == "witness" {
		m.run = program.RunWitness
	}
	m.start()
	return m
}

// trio brings up two hosts and a witness.
func trio(t *testing.T, with ...func(*machine)) (a, b, w *machine) {
	t.Helper()
	a = newMachine(t, "a")
	for _, f := range with {
		f(a)
	}
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	b, w = joinAs(t, a, "b", "host", with...), joinAs(t, a, "w", "witness", with...)
	for _, m := range []*machine{a, b, w} {
		m.eventually("three voters, the witness leads", func() bool {
			s, err := m.client.Status(t.Context())
			return err == nil && s.Leader == "w" && s.Quorum.Voters == 3 && s.Quorum.Healthy && s.Quorum.Tolerates == 1 && alive(s) == 3
		})
	}
	return a, b, w
}

func alive(s *console.ClusterStatus) int {
	n := 0
	for _, m := range s.Members {
		if m.State == "alive" {
			n++
		}
	}
	return n
}

// killAll ends the processes that m's daemon has started.
func killAll(m *machine) {
	files, _ := filepath.Glob(filepath.Join(m.cfg.ProcessDir(), "*.json"))
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil {
			continue
		}
		for _, f := range files {
			if strings.Contains(string(b), f) {
				var pid int
				for _, c := range e.Name() {
					pid = pid*10 + int(c-'0')
				}
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
	}
}

func spec() raftstate.Spec {
	return raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 1 << 20, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}}
}

func isCode(err error, c console.Code) bool { return errors.Is(err, &console.Error{Code: c}) }

func TestALifeOfAGuest(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()

	if _, err := b.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec()}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec()}); !isCode(err, console.CodeExists) {
		t.Errorf("created twice: %v", err)
	}
	if _, err := w.client.Start(ctx, "g", console.StartRequest{Operator: "op"}); err != nil {
		t.Fatal(err)
	}
	g := a.sees("protected", protectedBy("a", "b"))

	// The daemon of the primary's host goes and comes back: the guest does not notice.
	pid := process(g, "a").PID
	a.stop()
	if err := syscall.Kill(pid, 0); err != nil {
		t.Fatalf("the guest went with its daemon: %v", err)
	}
	a.cfg.Fencing.Watchdog = filepath.Join(a.cfg.StateDir, "no-such-device") // the watchdog is serviced alongside live guests from the start
	a.start()
	g = a.sees("the guest as it was", protectedBy("a", "b"))
	if process(g, "a").PID != pid {
		t.Errorf("another process: %d, was %d", process(g, "a").PID, pid)
	}

	// The primary's process dies: the replica takes over, and the host gives it a new replica.
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	g = b.sees("b has taken over and is protected by a", protectedBy("b", "a"))
	if g.CurrentDisk != "b" {
		t.Errorf("the current disk is %s's", g.CurrentDisk)
	}

	// The replica's process dies: the guest goes on, and gets another.
	if err := syscall.Kill(process(g, "a").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	before := g.Term
	b.sees("protected again", func(g *console.Guest) bool { return protectedBy("b", "a")(g) && g.Term > before })

	// Roles are exchanged, from either side.
	if _, err := b.client.Switchover(ctx, "g", console.SwitchoverRequest{Drill: "quarterly"}); err != nil {
		t.Fatal(err)
	}
	a.sees("switched over", protectedBy("a", "b"))
	hasEvidence(t, a, "quarterly")
	isProven(t, a, b, w)
	checkOperations(t, a, b, w)

	// It stops, and does not come back.
	if _, err := a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}); !isCode(err, console.CodeRefused) {
		t.Errorf("deleted while it ran: %v", err)
	}
	if g, err := b.client.Stop(ctx, "g", console.StopRequest{}); err != nil || g.Mode != raftstate.Stopped {
		t.Fatalf("%+v %v", g, err)
	}
	a.sees("no processes", func(g *console.Guest) bool { return g.State == "stopped" && len(g.Processes) == 0 })

	// From its own disk it starts again.
	if _, err := a.client.Start(ctx, "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	g = a.sees("protected", func(g *console.Guest) bool { return g.State == "protected" })
	// Both processes die at once; the primary's is replaced from its disk.
	for _, p := range g.Processes {
		if err := syscall.Kill(p.PID, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range g.Processes {
		if err := syscall.Kill(p.PID, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	before = g.Term
	b.sees("started anew", func(g *console.Guest) bool { return g.State == "protected" && g.Term > before })

	if _, err := a.client.Stop(ctx, "g", console.StopRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.Delete(ctx, "g", console.DeleteRequest{}); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("deleted without confirmation: %v", err)
	}
	if _, err := a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.Guest(ctx, "g"); !isCode(err, console.CodeNoSuchGuest) {
		t.Errorf("a deleted guest: %v", err)
	}
	for _, m := range []*machine{a, b} {
		m.eventually("the disks are put aside", func() bool {
			_, err := os.Stat(m.cfg.GuestDir("g"))
			return os.IsNotExist(err)
		})
	}
	events, err := a.client.Events(ctx, 1000, "g")
	if err != nil || len(events) < 10 {
		t.Errorf("%d events, %v", len(events), err)
	}
	witnessHasSeenAll(t, w)
}

func TestAHostIsLost(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	g := b.sees("protected", protectedBy("a", "b"))

	// a is gone with all that it has: daemon and guest.
	a.stop()
	if err := syscall.Kill(process(g, "a").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	b.sees("b runs it alone", func(g *console.Guest) bool {
		return g.Mode == raftstate.Solo && g.Primary == "b" && g.CurrentDisk == "b"
	})
	s, err := w.client.Status(ctx)
	if err != nil || s.Quorum.Tolerates != 0 || len(s.Alarms) == 0 {
		t.Errorf("status without a: %+v %v", s, err)
	}
	// It comes back, never with its old copy.
	a.start()
	b.sees("protected by a", protectedBy("b", "a"))

	// Without a majority nothing can be changed, and that is reported.
	a.stop()
	w.stop()
	b.eventually("b is alone", func() bool {
		_, err := b.client.Stop(ctx, "g", console.StopRequest{Wait: console.Wait{WaitSeconds: -1}})
		return isCode(err, console.CodeNoQuorum)
	})
	// A restarted daemon does not know the hosts yet, and must not deny that they exist.
	b.stop()
	b.start()
	if _, err := b.client.Create(ctx, console.CreateRequest{Name: "h", Spec: spec()}); !isCode(err, console.CodeNoQuorum) {
		t.Errorf("create without quorum after a restart: %v", err)
	}
	w.start()
	a.start()
	b.sees("still there", func(g *console.Guest) bool { return g.Primary == "b" })
}

func TestAGuestThatDoesNotListen(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	ctx := t.Context()
	s := spec()
	s.Cmdline = "deaf"
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: s, Start: true}); err != nil {
		t.Fatal(err)
	}
	b.sees("protected", protectedBy("a", "b"))
	if _, err := b.client.Stop(ctx, "g", console.StopRequest{TimeoutSeconds: 0.1}); err != nil {
		t.Fatal(err)
	}
	a.sees("stopped for good", func(g *console.Guest) bool { return g.State == "stopped" && len(g.Processes) == 0 })
}

// loseBoth has b lose its copy of the guest while a, which goes on alone, is cut off for good.
func loseBoth(t *testing.T, g *console.Guest, a, b *machine) {
	t.Helper()
	if err := syscall.Kill(process(g, "b").PID, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	a.stop()
	for _, p := range g.Processes {
		if err := syscall.Kill(p.PID, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	b.sees("b's word", func(g *console.Guest) bool { return len(g.Assignment.Gone) == 1 })
}

func TestARequestToAcceptALoss(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	g := b.sees("protected", protectedBy("a", "b"))
	loseBoth(t, g, a, b)
	startRequest := console.StartRequest{Host: "b", AcceptLoss: "whatever a has", Operator: "op"}
	if _, err := b.client.Start(ctx, "g", startRequest); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "a is off") {
		t.Errorf("without a message on a: %v", err)
	}
	startRequest.HostsOff = []string{"a"}
	if _, err := b.client.Start(ctx, "g", startRequest); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("unconfirmed: %v", err)
	}
	startRequest.Confirm = "g"
	if _, err := b.client.Start(ctx, "g", startRequest); err != nil {
		t.Fatal(err)
	}
	b.sees("b runs it from its own disk", func(g *console.Guest) bool {
		return g.Mode == raftstate.Solo && g.Primary == "b" && g.CurrentDisk == "b"
	})
	a.start()
	b.sees("a is the replica now", protectedBy("b", "a"))
}
