package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	// One unit of work writes workBytes bytes at every address of workPages pages, in sequence. With a stride of one
	// byte, that dirties about 10,000 pages per second on a fast CPU.
	workPages = 32
	workBytes = 8
	// workStart skips the guest's own code and data.
	workStart = heap
	// silenceTimeout is generous, for machines with busy CPUs. No faults are injected here.
	silenceTimeout = 2 * time.Second
)

var (
	primaryID = raftstate.ProcessID{Host: "a", Incarnation: 1}
	replicaID = raftstate.ProcessID{Host: "b", Incarnation: 1}
)

// localPair is a busy guest, its primary and a replica, all in this process. They are connected by TCP with TLS, as in
// production. Proposals are applied immediately, without Raft.
type localPair struct {
	guest     *scatter
	vcpu      thread
	engine    *lockstep.Engine
	replica   *memory.RAM
	listener  net.Listener
	serving   sync.WaitGroup
	at        uint64 // the address of the next unit of work
	began     time.Time
	protected chan time.Duration // receives the time since began, once

	applyMu sync.Mutex // guards the replica's memory

	mu       sync.Mutex
	state    *raftstate.State
	index    uint64
	notified bool
}

func newLocalPair(memoryBytes uint64) (_ *localPair, err error) {
	t := &localPair{at: workStart, protected: make(chan time.Duration, 1), state: raftstate.NewState()}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.close())
		}
	}()
	spec := raftstate.Spec{Hosts: []string{primaryID.Host, replicaID.Host}, Kernel: "scatter", MemoryBytes: memoryBytes, CPUs: 1}
	t.apply(raftstate.Command{Kind: raftstate.Create, Guest: streamPeer, ID: "create", Spec: &spec})
	begun := t.apply(raftstate.Command{Kind: raftstate.Start, Guest: streamPeer, ID: "start", By: primaryID})
	if !begun.Applied {
		return nil, fmt.Errorf("start the guest: %s", begun.Reason)
	}
	if t.replica, err = memory.New(memoryBytes); err != nil {
		return nil, err
	}
	dial, err := t.listen()
	if err != nil {
		return nil, err
	}
	begin := func(m *vmm.Machine) error {
		if err := fillRAM(m.RAM()); err != nil {
			return err
		}
		if t.engine, err = lockstep.New(lockstep.Config{Guest: streamPeer, Self: primaryID, Machine: m, Host: t, Dial: dial, Silence: silenceTimeout, AckTimeout: time.Minute, ScrubPages: -1}); err != nil {
			return err
		}
		return t.engine.Begin(lockstep.Start{Assignment: begun.Assignment})
	}
	if t.guest, err = newScatter(memoryBytes, 1, 0, begin, func(p *vmm.Pause) bool { return t.engine.OnPause(p) }); err != nil {
		return nil, err
	}
	t.vcpu, err = vcpuThread(os.Getpid())
	return t, err
}

// fillRAM fills all pages but the guest's own with incompressible data.
func fillRAM(ram *memory.RAM) error {
	random := rand.NewChaCha8([32]byte{1})
	return ram.Fill(workStart, ram.Size()-workStart, func(p []byte) error {
		_, err := random.Read(p)
		return err
	})
}

func (t *localPair) close() error {
	var err error
	if t.engine != nil {
		t.engine.Close()
	}
	if t.listener != nil {
		t.listener.Close()
	}
	t.serving.Wait()
	if t.vcpu.stat != nil {
		t.vcpu.close()
	}
	if t.guest != nil {
		err = t.guest.close()
	}
	if t.replica != nil {
		err = errors.Join(err, t.replica.Close())
	}
	return err
}

// protect starts the initial sync. t.protected receives the time until the guest is protected.
func (t *localPair) protect() {
	t.began = time.Now()
	t.engine.SetPeer(ipc.Peer{ProcessID: replicaID, Patches: true})
}

// work makes the guest do one unit of work, on different pages than the previous one.
func (t *localPair) work(ctx context.Context, done *work) error {
	if t.at+workPages*memory.PageSize+workBytes > t.guest.machine.RAM().Size() {
		t.at = workStart
	}
	b := binary.LittleEndian.AppendUint64(nil, t.at)
	for _, v := range []uint64{1, workPages * memory.PageSize, 1, workBytes / 8, 1} { // the mailbox fields of scatter.S
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if err := t.guest.machine.RAM().Write(mailbox+16, b); err != nil {
		return fmt.Errorf("fill in the guest's mailbox: %w", err)
	}
	t.at += workPages * memory.PageSize
	_, before, err := t.vcpu.times()
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := t.guest.write(ctx); err != nil {
		return err
	}
	took := time.Since(begin)
	done.took += took
	done.units++
	_, after, err := t.vcpu.times()
	done.waited += min(after-before, took) // the wait may have begun earlier
	return err
}

// compare waits until the replica's memory equals that of the now idle guest. The measurement is valid only if all data
// has arrived.
func (t *localPair) compare(ctx context.Context) error {
	t.engine.EndEpoch()
	for {
		t.applyMu.Lock()
		same := bytes.Equal(t.replica.Bytes(), t.guest.machine.RAM().Bytes())
		t.applyMu.Unlock()
		if same {
			return nil
		}
		if wait(ctx, 10*time.Millisecond) != nil {
			return errors.New("the replica's memory differs from the guest's")
		}
	}
}

// cpuTime returns the CPU time of the primary and the replica, excluding the guest's.
func (t *localPair) cpuTime() (time.Duration, error) {
	on, _, err := t.vcpu.times()
	if err != nil {
		return 0, err
	}
	all, err := processCPUTime()
	return all - on, err
}

// listen starts the replica's listener and returns a function that dials it.
func (t *localPair) listen() (func(context.Context, lockstep.Route) (net.Conn, error), error) {
	listener, dial, err := listenTLS()
	if err != nil {
		return nil, err
	}
	t.listener = listener
	t.serving.Go(func() {
		for {
			conn, err := t.listener.Accept()
			if err != nil {
				return
			}
			t.serving.Go(func() {
				defer conn.Close()
				_ = t.serve(conn) // the primary redials, and the metric has a timeout
			})
		}
	})
	return func(ctx context.Context, _ lockstep.Route) (net.Conn, error) { return dial(ctx) }, nil
}

// listenTLS listens on loopback for TLS connections like those between two hosts, and also returns a dial function.
func listenTLS() (net.Listener, func(context.Context) (net.Conn, error), error) {
	identity, err := throwawayIdentity()
	if err != nil {
		return nil, nil, err
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", identity.ServerConfig(pki.ALPNStream))
	if err != nil {
		return nil, nil, fmt.Errorf("listen for the stream: %w", err)
	}
	d := tls.Dialer{Config: identity.ClientConfig(streamPeer, pki.ALPNStream)}
	return l, func(ctx context.Context) (net.Conn, error) { return d.DialContext(ctx, "tcp", l.Addr().String()) }, nil
}

// serve acts as the replica: it acknowledges each epoch once it is complete, and then applies it.
func (t *localPair) serve(conn net.Conn) error {
	reader, writer := checkpoint.NewReader(conn, t.replica, checkpoint.DefaultLimits()), checkpoint.NewWriter(conn)
	defer reader.Close()
	for {
		m, err := reader.Next()
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *checkpoint.Hello:
			err = writer.Write(&checkpoint.Welcome{Version: checkpoint.Version, Stream: m.Stream, ProcessID: replicaID})
			term := m.Term
			t.serving.Go(func() { sendHeartbeats(writer, term) })
		case *checkpoint.Staged:
			err = writer.Write(&checkpoint.Ack{Epoch: m.Number, Digest: m.Digest})
			t.applyMu.Lock()
			m.Apply(t.replica)
			t.applyMu.Unlock()
			m.Release()
		case *checkpoint.Goodbye:
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// sendHeartbeats runs until the connection is closed. Like a real replica it also sends while a large epoch is arriving.
func sendHeartbeats(w *checkpoint.Writer, term raftstate.Term) {
	for range time.Tick(silenceTimeout / 20) {
		if w.Write(&checkpoint.Heartbeat{Term: term}) != nil {
			return
		}
	}
}

func (t *localPair) apply(c raftstate.Command) raftstate.Verdict {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.index++
	return t.state.Apply(c, t.index)
}

// Propose implements lockstep.Host.
func (t *localPair) Propose(c raftstate.Command) {
	go func() {
		v := t.apply(c)
		if v.Assignment.Mode == raftstate.Protected {
			t.mu.Lock()
			if !t.notified {
				t.notified = true
				t.protected <- time.Since(t.began)
			}
			t.mu.Unlock()
		}
		t.engine.Assigned(v.Assignment)
		t.engine.Answered(ipc.Answer{ID: c.ID, Verdict: &v})
	}()
}

// WriteMarker implements lockstep.Host. There is no disk.
func (t *localPair) WriteMarker(term raftstate.Term) { go t.engine.MarkerDurable(term) }

func (t *localPair) Refused(string)                                         {}
func (t *localPair) Ended(primaryfsm.Outcome, raftstate.Assignment, string) {}
func (t *localPair) Healed(int, time.Duration)                              {}
func (t *localPair) ReplicaLost([]uint32, bool)                             {}
func (t *localPair) ReplicaDiskLost(int, []checkpoint.BlockRange, bool)     {}
func (t *localPair) LinkChanged(ipc.Link)                                   {}
func (t *localPair) Changed()                                               {}
