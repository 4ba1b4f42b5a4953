package dataplane

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tap"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

const (
	guestBytes = 64 << 20
	diskBytes  = 16 << 20
	// bound is how long a test waits for something before it calls it missing.
	bound = 3 * time.Minute
)

// whoHas asks for 10.0.0.2 on behalf of 10.0.0.9: the smallest request that a guest answers.
var whoHas, _ = hex.DecodeString(strings.Repeat("00", platform.FrameHeaderBytes) + "ffffffffffff" + "020000000009" + "0806" + "0001080006040001" +
	"020000000009" + "0a000009" + "000000000000" + "0a000002")

// raft is a Raft state that commits at once, and two daemons' worth of conversation with processes.
type raft struct {
	t  *testing.T
	mu sync.Mutex

	state *raftstate.State
	index uint64
	ids   int
	procs map[raftstate.ProcessID]*member
	moved *sync.Cond // the assignment or a status has changed
	mute  bool       // questions get no answer
	asked uint32     // questions to the guest
	// plugs is how many more commands of the kind Plug are accepted; nil: all. held is true if one was not.
	plugs *int
	held  bool

	firmware ipc.FirmwareImage // of both hosts
}

// member is a process as its daemon knows it.
type member struct {
	p      *process
	conn   *ipc.Conn
	hello  *ipc.Hello
	status ipc.Status
	mute   bool // like raft.mute, for this process only
	wire   *os.File
	dir    string
	gone   chan struct{} // closed at its end, with code set
	code   int
}

func newRaft(t *testing.T, change ...func(*raftstate.Spec)) *raft {
	r := &raft{t: t, state: raftstate.NewState(), procs: map[raftstate.ProcessID]*member{}}
	r.moved = sync.NewCond(&r.mu)
	spec := &raftstate.Spec{
		Hosts: []string{"a", "b"}, Kernel: builtinLedger, Cmdline: "ip=10.0.0.2/24", MemoryBytes: guestBytes, CPUs: 1,
		Disks: []raftstate.DiskSpec{{SizeBytes: diskBytes}}, Nets: []raftstate.NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}},
	}
	for _, fn := range change {
		fn(spec)
	}
	r.propose(raftstate.Command{Kind: raftstate.Create, Guest: "g", Spec: spec})
	return r
}

// propose commits a command and notifies every process.
func (r *raft) propose(c raftstate.Command) raftstate.Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.commit(c)
}

func (r *raft) commit(c raftstate.Command) raftstate.Verdict {
	if c.ID == "" {
		r.ids++
		c.ID = fmt.Sprint("test", r.ids)
	}
	r.index++
	v := r.state.Apply(c, r.index)
	r.t.Logf("%s in term %d by %v: applied %v %s -> term %d %s", c.Kind, c.Term, c.By, v.Applied, v.Reason, v.Assignment.Term, v.Assignment.Mode)
	r.broadcast()
	return v
}

// broadcast sends the assignment to every process, and their peer to primaries. The caller holds r.mu.
func (r *raft) broadcast() {
	a, ok := r.state.Guest("g")
	if !ok {
		return
	}
	if len(r.procs) > 2 { // a process calls the last peer that it was sent, which would depend on map order
		r.t.Errorf("%d processes are registered for two hosts", len(r.procs))
	}
	for processID, m := range r.procs {
		if m.conn == nil {
			continue
		}
		_ = m.conn.Send(ipc.Message{Assignment: &a})
		for other, o := range r.procs {
			if other != processID && o.hello != nil {
				_ = m.conn.Send(ipc.Message{Peer: &ipc.Peer{ProcessID: other, Address: o.hello.StreamAddress, Patches: slices.Contains(o.hello.Capabilities, ipc.CapPatches), Queries: true}})
			}
		}
	}
	r.moved.Broadcast()
}

func (r *raft) serve(m *member, conn *ipc.Conn) {
	for {
		msg, err := conn.Receive()
		if err != nil {
			return
		}
		r.mu.Lock()
		switch {
		case msg.Hello != nil:
			m.hello = msg.Hello
			r.broadcast()
		case msg.Status != nil:
			m.status = *msg.Status
			r.moved.Broadcast()
		case msg.Proposal != nil && (r.mute || m.mute):
			_ = conn.Send(ipc.Message{Answer: &ipc.Answer{ID: msg.Proposal.ID, Unknown: "no quorum"}})
		case msg.Proposal != nil && msg.Proposal.Kind == raftstate.Plug && !r.takesPlug():
			r.moved.Broadcast()
		case msg.Proposal != nil:
			v := r.commit(*msg.Proposal)
			_ = conn.Send(ipc.Message{Answer: &ipc.Answer{ID: msg.Proposal.ID, Verdict: &v}})
		}
		r.mu.Unlock()
	}
}

// until waits for something about the assignment or the processes.
func (r *raft) until(what string, fn func(a raftstate.Assignment) bool) raftstate.Assignment {
	r.t.Helper()
	late := time.AfterFunc(bound, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.moved.Broadcast()
	})
	defer late.Stop()
	end := time.Now().Add(bound)
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		a, _ := r.state.Guest("g")
		if fn(a) {
			return a
		}
		if time.Now().After(end) {
			var seen []string
			for p, m := range r.procs {
				seen = append(seen, fmt.Sprintf("%v: %+v", p, m.status))
			}
			r.t.Fatalf("never: %s\nassignment %+v\n%s", what, a, strings.Join(seen, "\n"))
		}
		r.moved.Wait()
	}
}

func protectedBy(p raftstate.ProcessID) func(raftstate.Assignment) bool {
	return func(a raftstate.Assignment) bool { return a.Mode == raftstate.Protected && a.Primary == p }
}

// certificates makes a cluster of two hosts and returns their directories.
func certificates(t *testing.T) map[string]string {
	t.Helper()
	base := t.TempDir()
	dirs := map[string]string{"a": filepath.Join(base, "a"), "b": filepath.Join(base, "b")}
	c, _, err := pki.Found(dirs["a"], "a")
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.Load(dirs["a"])
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := pki.NewIssuer(dirs["a"], id, c)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		s := tls.Server(conn, id.MuxConfig(func() bool { return true }, pki.ALPNRaft))
		if s.Handshake() == nil {
			_ = issuer.Serve(s)
		}
		s.Close()
	}()
	token, _, err := issuer.Issue("b", pki.RoleHost, l.Addr().String(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := pki.Join(context.Background(), dirs["b"], "b", token.String()); err != nil {
		t.Fatal(err)
	}
	return dirs
}

// launch starts a process on a host's directory. As with a real daemon, it replaces the host's previous incarnation.
func (r *raft) launch(processID raftstate.ProcessID, dir, certs string) *member {
	t := r.t
	t.Helper()
	nic := taptest.New(t, 1)
	m := &member{wire: nic.Peers[0], gone: make(chan struct{}), dir: dir}
	r.mu.Lock()
	a, _ := r.state.Guest("g")
	maps.DeleteFunc(r.procs, func(p raftstate.ProcessID, _ *member) bool { return p.Host == processID.Host })
	r.mu.Unlock()
	cfg := ipc.ProcessConfig{
		Guest: "g", ProcessID: processID, Spec: a.Spec, Disks: []string{filepath.Join(dir, "disk0.raw")}, Journal: filepath.Join(dir, "journal"),
		Taps: []string{"tap0"}, ControlSocket: filepath.Join(dir, fmt.Sprintf("%d.sock", processID.Incarnation)), StreamListen: "127.0.0.1:0",
		PKI: certs, EventLog: filepath.Join(dir, "events.jsonl"), ConsoleLog: filepath.Join(dir, "console.log"),
		JournalBytes: 8 << 20,
		// The machine under test has two cores for both hosts, and shares them: what matters here is
		// what happens, not how soon.
		Timeouts: ipc.ProcessTimeouts{Silence: 2 * time.Second, Heartbeat: 20 * time.Millisecond},
	}.WithDefaults()
	for i := range a.Spec.Disks[1:] {
		cfg.Disks = append(cfg.Disks, filepath.Join(dir, fmt.Sprintf("disk%d.raw", i+1)))
	}
	if a.Spec.Firmware != "" {
		cfg.Disks, cfg.Firmware = append(cfg.Disks, filepath.Join(dir, "vars.raw")), r.firmware
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	log := zaptest.NewLogger(t, zaptest.Level(zap.InfoLevel)).Named(processID.Host)
	ctx, cancel := context.WithCancel(context.Background())
	var err error
	m.p, err = start(ctx, cfg, log, func(string, string, tap.Options) (netio.Tap, error) { return nic, nil })
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	go func() {
		defer close(m.gone)
		m.code = m.p.wait(ctx)
	}()
	conn, err := net.Dial("unix", cfg.ControlSocket)
	if err != nil {
		t.Fatal(err)
	}
	m.conn = ipc.NewConn(conn)
	r.mu.Lock()
	r.procs[processID] = m
	r.mu.Unlock()
	go r.serve(m, m.conn)
	t.Cleanup(func() {
		cancel()
		<-m.gone
		r.mu.Lock()
		m.conn.Close()
		r.mu.Unlock()
		m.wire.Close()
	})
	return m
}

// ask sends the guest a request on both hosts' wires, as a bridge would, and returns the member that answered. Each
// request comes from a different neighbour, because an answer that was already in flight proves nothing about what has
// happened since.
func (r *raft) ask(members ...*member) *member {
	r.t.Helper()
	r.asked++
	question := bytes.Clone(whoHas)
	frame := question[platform.FrameHeaderBytes:]
	binary.BigEndian.PutUint32(frame[8:], 1<<31|r.asked) // the end of its address, as the sender's
	copy(frame[22:28], frame[6:12])                      // and as who wants to know
	buf := make([]byte, 2000)
	var asked time.Time
	for end := time.Now().Add(bound); time.Now().Before(end); {
		if time.Since(asked) > 200*time.Millisecond { // clients ask again
			asked = time.Now()
			for _, m := range members {
				if err := m.wire.SetWriteDeadline(time.Now().Add(5 * time.Millisecond)); err != nil {
					r.t.Fatal(err)
				}
				// A replica reads nothing, so its wire is full after a while. A process that is gone has none.
				_, err := m.wire.Write(question)
				_ = m.wire.SetWriteDeadline(time.Time{})
				if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, unix.EPIPE) {
					r.t.Fatal(err)
				}
			}
		}
		for _, m := range members {
			if err := m.wire.SetReadDeadline(time.Now().Add(5 * time.Millisecond)); err != nil {
				r.t.Fatal(err)
			}
			n, err := m.wire.Read(buf)
			f := buf[platform.FrameHeaderBytes:]
			if err == nil && n >= platform.FrameHeaderBytes+42 && f[12] == 8 && f[13] == 6 && f[21] == 2 && bytes.Equal(f[:6], frame[6:12]) {
				return m
			}
		}
	}
	r.t.Fatal("the guest does not answer")
	return nil
}

// drain takes what is on the wire already.
func (m *member) drain() {
	raw, err := m.wire.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		buf := make([]byte, 2000)
		for {
			if _, err := unix.Read(int(fd), buf); err != nil {
				return
			}
		}
	})
}

func needsKVM(t *testing.T) {
	t.Helper()
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
}

// pairUp boots the guest on a and protects it with b.
func pairUp(t *testing.T, change ...func(*raftstate.Spec)) (r *raft, a, b *member, certs map[string]string) {
	needsKVM(t)
	return ledgerPair(t, change...)
}

// ledgerPair is pairUp for tests that ask no more of KVM than that it runs Pollux' own guest.
func ledgerPair(t *testing.T, change ...func(*raftstate.Spec)) (r *raft, a, b *member, certs map[string]string) {
	if err := kvm.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	certs = certificates(t)
	r = newRaft(t, change...)
	a, b = r.launch(processA, t.TempDir(), certs["a"]), r.launch(processB, t.TempDir(), certs["b"])
	if v := r.propose(raftstate.Command{Kind: raftstate.Start, Guest: "g", By: processA}); !v.Applied {
		t.Fatal(v.Reason)
	}
	if r.ask(a) != a {
		t.Fatal("the wrong host answered")
	}
	r.until("protected", protectedBy(processA))
	return r, a, b, certs
}

var processA, processB = raftstate.ProcessID{Host: "a", Incarnation: 0xa1}, raftstate.ProcessID{Host: "b", Incarnation: 0xb1}

// kill ends a process without notice: its stream and its conversation with the daemon break.
func (r *raft) kill(m *member) {
	r.mu.Lock()
	delete(r.procs, m.p.cfg.ProcessID)
	r.mu.Unlock()
	m.conn.Close()
	if e := m.p.roles.Engine(); e != nil {
		e.Close()
	}
	m.p.end(ipc.ExitFailed, "killed by the test")
	m.exited(r.t, ipc.ExitFailed)
}

// exited waits for the process's end.
func (m *member) exited(t *testing.T, want int) {
	t.Helper()
	select {
	case <-m.gone:
	case <-time.After(bound):
		t.Fatalf("timed out: %v does not exit", m.p.cfg.ProcessID)
	}
	if m.code != want {
		t.Errorf("%v exits with %d, want %d", m.p.cfg.ProcessID, m.code, want)
	}
}

// TestFailover: the primary's process disappears abruptly, and its guest continues on the peer.
func TestFailover(t *testing.T) {
	r, a, b, certs := pairUp(t)
	for range 20 {
		if r.ask(a, b) != a {
			t.Fatal("b answered while a is the primary")
		}
	}
	r.kill(a)
	got := r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	if r.ask(b) != b {
		t.Fatal("the wrong host answered")
	}
	r.until("b has marked its disk", func(x raftstate.Assignment) bool { return x.CurrentDisk.Host == "b" && x.CurrentDisk.Term >= got.Term })
	if m, err := diskstate.Read(filepath.Join(b.dir, "disk0.raw")); err != nil || m.State != diskstate.Current || m.Term != got.Term || m.Epoch != got.Base {
		t.Errorf("b's disk is marked %+v, %v", m, err)
	}
	// A new process on a becomes the next replica.
	next := raftstate.ProcessID{Host: "a", Incarnation: 0xa2}
	a2 := r.launch(next, a.dir, certs["a"])
	r.until("protected again", func(x raftstate.Assignment) bool {
		return x.Mode == raftstate.Protected && x.Primary == processB && x.Replica == next
	})
	if r.ask(a2, b) != b {
		t.Fatal("a2 answered while b is the primary")
	}
	for _, m := range []*member{a2, b} {
		if _, err := audit.Verify(filepath.Join(m.dir, "events.jsonl")); err != nil {
			t.Error(err)
		}
	}
}

// TestSwitchoverAndBack: roles are exchanged twice, protection never ends, nothing is copied again.
func TestSwitchoverAndBack(t *testing.T) {
	r, a, b, _ := pairUp(t)
	from, to := a, b
	preconnected := 0
	for i, want := range []raftstate.ProcessID{processB, processA, processB} {
		before := r.until("marked", func(x raftstate.Assignment) bool { return x.CurrentDisk.Host == x.Primary.Host })
		// The command is rejected until the stream for the new roles is up, so it is retried.
		got := r.until(fmt.Sprintf("switchover %d", i), func(x raftstate.Assignment) bool {
			if x.Primary != want {
				_ = from.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandSwitchover}})
			}
			return protectedBy(want)(x)
		})
		if got.Term != before.Term+1 {
			t.Errorf("switchover %d: from term %d to %d: it was not protected all the time", i, before.Term, got.Term)
		}
		// Output that the old primary was entitled to send may still be on its wire.
		r.until("the old primary has become the replica", func(raftstate.Assignment) bool {
			return from.status.Role == ipc.RoleReplica && from.status.Term == got.Term
		})
		preconnected += to.accepted()
		from.drain()
		for range 5 {
			if r.ask(a, b) != to {
				t.Fatalf("switchover %d: the old primary answered", i)
			}
		}
		from, to = to, from
	}
	end := r.until("quiet", func(raftstate.Assignment) bool { return true })
	if end.Mode != raftstate.Protected {
		t.Errorf("%+v", end)
	}
	if preconnected == 0 { // one may take too long on a busy machine
		t.Error("no new primary has found a connection that was made before")
	}
}

// accepted counts the process's open connections that its peer has made.
func (m *member) accepted() (n int) {
	m.p.links.mu.Lock()
	defer m.p.links.mu.Unlock()
	for c := range m.p.links.open {
		if c.LocalAddr().String() == m.p.streamAddress() {
			n++
		}
	}
	return n
}

// TestLoserExits: a primary that is cut off from its peer and from Raft holds its output; when it
// learns of the higher term it ends with the code that makes it the next replica.
func TestLoserExits(t *testing.T) {
	r, a, b, _ := pairUp(t)
	// a's daemon is away, its stream breaks: it can't ask anybody.
	r.mu.Lock()
	conn := a.conn
	a.conn = nil
	r.mu.Unlock()
	conn.Close()
	b.p.streams.close()
	b.p.roles.Side().Step(replicafsm.Silent{})
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	a.drain() // output that a was entitled to send before
	if r.ask(a, b) != b {
		t.Fatal("a answered after b had taken over")
	}
	// Its daemon is back.
	c, err := net.Dial("unix", a.p.cfg.ControlSocket)
	if err != nil {
		t.Fatal(err)
	}
	r.mu.Lock()
	again := ipc.NewConn(c)
	a.conn = again
	r.mu.Unlock()
	go r.serve(a, again)
	a.exited(t, ipc.ExitReplaced)
}

// TestRejoin: of a host that comes back only those regions of the disks are compared that either host has written since.
func TestRejoin(t *testing.T) {
	r, a, b, certs := pairUp(t)
	r.until("both disks have a base", func(raftstate.Assignment) bool {
		id := a.p.store.Base()
		return !id.IsZero() && id == b.p.store.Base()
	})
	disk := a.p.store.Disks()[0]
	mine := []byte("written by a alone, and reported to no client")
	if _, err := disk.WriteAt(mine, diskBytes-4096); err != nil {
		t.Fatal(err)
	}
	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.CurrentDisk.Host == "b" })
	next := raftstate.ProcessID{Host: "a", Incarnation: 0xa2}
	a2 := r.launch(next, a.dir, certs["a"])
	r.until("protected again", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Protected && x.Replica == next })
	r.until("b reports how", func(raftstate.Assignment) bool { return b.status.Filled != "" })
	if got := b.status.Filled; !strings.HasPrefix(got, "by record") {
		t.Errorf("a was synced %s", got)
	}
	got, want := make([]byte, diskBytes), make([]byte, diskBytes)
	if _, err := a2.p.store.Disks()[0].ReadAt(got, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := b.p.store.Disks()[0].ReadAt(want, 0); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Error("the copies differ")
	}
}

// TestStop: a stop is an entry first; the replica does not take it for a fault.
func TestStop(t *testing.T) {
	r, a, b, _ := pairUp(t)
	r.mu.Lock()
	_ = a.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandKill}})
	r.mu.Unlock()
	r.until("stopped", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Stopped })
	a.exited(t, ipc.ExitDone)
	b.exited(t, ipc.ExitDiscarded)
}
