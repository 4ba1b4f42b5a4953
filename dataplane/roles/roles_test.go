package roles

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const diskBytes = 64 << 10

var a1, b1 = raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}

// fakeMachine is a guest that does nothing by itself. Hooks may be nil.
type fakeMachine struct {
	Machine         // what no test here needs
	ram             *memory.RAM
	booted, started bool
	loading         func()        // while it boots, or loads a state
	clock           time.Duration // by how much it was advanced
	injected        []string
	emitted         func(frame string)
}

func (m *fakeMachine) load() error {
	if m.loading != nil {
		m.loading()
	}
	return nil
}
func (m *fakeMachine) Boot() error                  { m.booted = true; return m.load() }
func (m *fakeMachine) LoadState([]byte) error       { return m.load() }
func (m *fakeMachine) Start() error                 { m.started = true; return nil }
func (m *fakeMachine) Stop() error                  { return nil }
func (m *fakeMachine) AdvanceClock(d time.Duration) { m.clock += d }
func (m *fakeMachine) Replay(frames []vmm.Frame) {
	for _, f := range frames {
		m.injected = append(m.injected, string(f.Data))
	}
}
func (m *fakeMachine) MACs() []net.HardwareAddr    { return nil }
func (m *fakeMachine) RAM() *memory.RAM            { return m.ram }
func (m *fakeMachine) RequestPause()               {}
func (m *fakeMachine) SetDirtyLogging(bool) error  { return nil }
func (m *fakeMachine) OnReceive(func(int, []byte)) {}
func (m *fakeMachine) Emit(_ int, frame []byte) error {
	if m.emitted != nil {
		m.emitted(string(frame))
	}
	return nil
}

type noEvents struct{}

func (noEvents) Log(audit.Kind, map[string]any) error { return nil }
func (noEvents) Note(audit.Kind, map[string]any)      {}

// bench is a process on host a, in a synctest bubble.
type bench struct {
	Roles
	t     *testing.T
	m     *fakeMachine
	store *store.Store
	disk  string
	ended chan int
	asked chan raftstate.Command // of Raft

	guestIO store.Watch
}

// newBench makes one. With a mark its disk was there before.
func newBench(t *testing.T, before diskstate.Marker) *bench {
	t.Helper()
	dir := t.TempDir()
	b := &bench{t: t, disk: filepath.Join(dir, "disk0.raw"), ended: make(chan int, 1), asked: make(chan raftstate.Command, 100)}
	cfg := store.Config{Guest: "g", Journal: filepath.Join(dir, "journal"), Disks: []store.DiskConfig{{Path: b.disk, Size: diskBytes}}}
	open := func() {
		t.Helper()
		var err error
		if b.store, err = store.Open(context.Background(), cfg); err != nil {
			t.Fatal(err)
		}
	}
	open()
	if before.State != diskstate.None {
		if err := errors.Join(b.store.Close(), diskstate.Write(b.disk, before)); err != nil {
			t.Fatal(err)
		}
		open()
	}
	ram, err := memory.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	b.m = &fakeMachine{ram: ram}
	began := time.Now()
	b.Open(Config{
		Guest: "g", Self: a1, Machine: b.m, Store: b.store, GuestIO: &b.guestIO, Events: noEvents{}, Log: zap.NewNop(),
		Timeouts:    ipc.ProcessConfig{}.WithDefaults().Timeouts,
		Engine:      lockstep.Config{Dial: func(context.Context, lockstep.Route) (net.Conn, error) { return nil, errors.New("nobody is there") }},
		Propose:     func(c raftstate.Command) { b.asked <- c },
		Changed:     func(string) {},
		RoleChanged: func() {},
		End:         func(code int, _ string) { b.ended <- code },
		Clock:       func() time.Duration { return time.Hour + time.Since(began) },
	})
	t.Cleanup(func() {
		b.Stop()
		b.Close()
		ram.Close()
	})
	return b
}

// endsWith waits until nothing moves any more: then the process has ended, with that code.
func (b *bench) endsWith(want int) {
	b.t.Helper()
	synctest.Wait()
	select {
	case code := <-b.ended:
		if code != want {
			b.t.Errorf("it ends with %d, want %d", code, want)
		}
	default:
		b.t.Error("it does not end")
	}
}

// gives returns an assignment in which a process runs the guest alone.
func gives(term raftstate.Term, to raftstate.ProcessID) raftstate.Assignment {
	return raftstate.Assignment{
		Guest: "g", Term: term, PrimaryTerm: term, Mode: raftstate.Solo, Primary: to, CurrentDisk: raftstate.DiskCopy{Host: "a", Term: 1},
		Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{SizeBytes: diskBytes}}},
	}
}

// What a replica resends after a failover is its first output. By then its disk is already the current one, and would
// be after a power loss.
func TestOutputFollowsTheMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{})
		var left []string
		b.m.emitted = func(frame string) {
			left = append(left, frame)
			if m, err := diskstate.Read(b.disk); err != nil || m.State != diskstate.Current || m.Term != 5 || m.Epoch != 7 {
				t.Errorf("output leaves, and the disk is marked %+v, %v", m, err)
			}
		}
		time.Sleep(time.Second) // the epoch came, and then the primary was gone for a second
		image := &replica.Image{
			Epoch: 7, Arrived: time.Hour, Resend: []checkpoint.Frame{{Epoch: 7, Data: []byte("again")}}, Received: []checkpoint.Frame{{Epoch: 8, Data: []byte("request")}},
		}
		if err := (*replicaSide)(&b.Roles).Activate(gives(5, a1), image); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if !slices.Equal(left, []string{"again"}) {
			t.Errorf("left: %q", left)
		}
		// The guest loses nothing of that second: neither the time nor what its NIC had received.
		if b.m.clock != time.Second || !slices.Equal(b.m.injected, []string{"request"}) {
			t.Errorf("its clock went on by %v, and it gets %q", b.m.clock, b.m.injected)
		}
	})
}

// The last epochs are in the journal when a replica takes over. Its guest runs once they are on the disk from which it reads.
func TestTheGuestRunsOnCurrentDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{})
		disk := b.store.Disks()[0]
		if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: 60}); err != nil {
			t.Fatal(err)
		}
		writes := []checkpoint.DiskWrite{{Offset: 512, Data: []byte("of epoch 7")}}
		r, err := b.store.Reserve(writes, false)
		if err != nil {
			t.Fatal(err)
		}
		b.store.Commit(r, 4, 7, false)
		ran := make(chan error)
		go func() { ran <- (*replicaSide)(&b.Roles).Activate(gives(5, a1), &replica.Image{Epoch: 7}) }()
		synctest.Wait()
		if b.m.started {
			t.Error("the guest runs, and its disk lacks what was committed")
		}
		if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Seconds: 1e-9}); err != nil { // it answers again
			t.Fatal(err)
		}
		if err := <-ran; err != nil || !b.m.started {
			t.Errorf("it does not run: %v", err)
		}
	})
}

// The guest is assigned to another process while it is being loaded here. It does not start to run.
func TestANewerAssignmentCountsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{State: diskstate.Current, Term: 1})
		b.m.loading = func() {
			for _, a := range []raftstate.Assignment{gives(6, b1), gives(5, a1)} { // and a daemon goes through its log again
				b.Handle(ipc.Message{Assignment: &a})
			}
		}
		a := gives(5, a1)
		b.Handle(ipc.Message{Assignment: &a})
		b.endsWith(ipc.ExitReplaced)
		if !b.m.booted || b.m.started {
			t.Errorf("booted: %v, and runs: %v", b.m.booted, b.m.started)
		}
	})
}

// A process has stalled for longer than others wait for it, and finds an old assignment when it wakes. The guest may
// have been assigned to another process since, so it asks before it starts.
func TestNothingBeginsAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{State: diskstate.Current, Term: 1})
		time.Sleep(time.Second) // the gate gets no heartbeat
		a := gives(5, a1)
		b.Handle(ipc.Message{Assignment: &a})
		synctest.Wait()
		if b.m.booted || len(b.asked) == 0 {
			t.Fatalf("booted: %v, %d questions", b.m.booted, len(b.asked))
		}
		q := <-b.asked
		if q.Kind != raftstate.Confirm {
			t.Fatalf("asked: %+v", q)
		}
		b.Handle(ipc.Message{Answer: &ipc.Answer{ID: q.ID, Verdict: &raftstate.Verdict{Applied: true, Assignment: a}}})
		synctest.Wait()
		if !b.m.started {
			t.Error("the guest was confirmed as its own, and it does not run it")
		}
	})
}

// A primary stops at any word of a higher term, also where a stream to its replica's side brings it. And where it has failed the
// process ends, which has nothing to do any more.
func TestThePrimaryReceivesWhatTheProcessReceives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{State: diskstate.Current, Term: 1})
		a := gives(5, a1)
		b.Handle(ipc.Message{Assignment: &a})
		synctest.Wait()
		var left []string
		b.m.emitted = func(frame string) { left = append(left, frame) }
		b.Outlet.Transmit(0, []byte("before"))
		b.Side().Step(replicafsm.TermReported{Term: 9})
		synctest.Wait()
		b.Outlet.Transmit(0, []byte("after"))
		if !slices.Equal(left, []string{"before"}) {
			t.Errorf("left: %q", left)
		}
		b.Engine().Fault(raftstate.CauseHost, "no luck")
		b.endsWith(ipc.ExitFailed)
	})
}

// Raft permits a start, and the disk forbids it because its blocks are from different points in time. Only an explicit
// request overrides that.
func TestTornDisksDoNotStart(t *testing.T) {
	for _, c := range []struct {
		mark, accepted diskstate.State
		starts         bool
	}{
		{diskstate.Current, "", true},
		{diskstate.Outdated, "", false}, // according to Raft, the current copy has another marker
		{diskstate.Outdated, diskstate.Outdated, true},
		{diskstate.Inconsistent, "", false},
		{diskstate.Inconsistent, diskstate.Outdated, false},
		{diskstate.Inconsistent, diskstate.Inconsistent, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, diskstate.Marker{State: c.mark, Term: 1, Since: 2})
			b.Accept(c.accepted)
			a := gives(5, a1)
			a.CurrentDisk.Term = 2
			if c.mark == diskstate.Current {
				a.CurrentDisk.Term = 1
			}
			b.Handle(ipc.Message{Assignment: &a})
			synctest.Wait()
			if b.m.booted != c.starts || b.m.started != c.starts {
				t.Errorf("a disk that is %s, with %q accepted: booted %v, runs %v", c.mark, c.accepted, b.m.booted, b.m.started)
			}
			if !c.starts {
				b.endsWith(ipc.ExitFailed)
			}
		})
	}
}

// A process has stalled after it was assigned the guest, and before the guest runs. The guest may have been assigned to
// another process since, so it asks before it releases any output.
func TestNothingLeavesAfterAStallAtTheBeginning(t *testing.T) {
	for name, begin := range map[string]func(*replicaSide) error{
		"a failover": func(h *replicaSide) error {
			return h.Activate(gives(5, a1), &replica.Image{Epoch: 7, Decided: time.Hour})
		},
		"a cold start": func(h *replicaSide) error { return h.ColdStart(gives(5, a1), time.Hour) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, diskstate.Marker{State: diskstate.Current, Term: 1})
			b.m.emitted = func(frame string) { t.Errorf("%s: %q leaves", name, frame) }
			time.Sleep(time.Second) // since the decision
			if err := begin((*replicaSide)(&b.Roles)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			b.Outlet.Transmit(0, []byte("x"))
			asked := false
			for len(b.asked) > 0 {
				asked = (<-b.asked).Kind == raftstate.Confirm || asked
			}
			if !asked {
				t.Errorf("%s: it does not ask", name)
			}
		})
	}
}
