package lockstep

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

var (
	processA = raftstate.ProcessID{Host: "a", Incarnation: 0xa1}
	processB = raftstate.ProcessID{Host: "b", Incarnation: 0xb1}
)

// fakeMachine is a guest with one vCPU and one device lock, which the test moves by hand.
type fakeMachine struct {
	t       testing.TB
	ram     *memory.RAM
	disks   []*fakeDisk
	onPause func(Pause) bool
	out     interface {
		Transmit(int, []byte)
		Console([]byte)
		DiskWritten(int, int64, []byte) bool
		DiskZeroed(int, int64, int64, bool)
	}

	onBusy atomic.Pointer[func()]
	onIdle atomic.Pointer[func()]
	asked  chan struct{}
	closed chan struct{}

	lock     sync.Mutex // the device lock
	resumed  *sync.Cond
	staying  bool
	stopped  bool
	dirty    map[int]bool
	logging  bool
	watched  int    // pages
	serial   uint64 // state of the machine: counts what the guest did
	captures int
	next     int // page with which a capture begins that may leave some
	largest  int // capture, in pages
	receive  func(int, []byte)
	fail     error // of the next capture
	healed   []int
	damaged  map[int]bool
	gaveUp   bool
	slowDisk chan struct{} // copies wait for it
	flight   []checkpoint.DiskWrite

	check func(frame string) // of each frame that leaves

	wireMu sync.Mutex
	wire   []string          // what has left
	since  map[string]string // of each frame, the machine's state from which on it has been sent
}

type fakeDisk struct {
	mu   sync.Mutex
	data []byte
}

func (d *fakeDisk) ReadAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return copy(p, d.data[off:]), nil
}
func (d *fakeDisk) Size() int64 { return int64(len(d.data)) }

// NextData takes a disk of whole zero blocks for a sparse one.
func (d *fakeDisk) NextData(offset int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for at := offset; at < int64(len(d.data)); at = (at + 4096) &^ 4095 {
		if !blockfile.IsZero(d.data[at:min((at+4096)&^4095, int64(len(d.data)))]) {
			return at
		}
	}
	return int64(len(d.data))
}

func newFakeMachine(t testing.TB, pages int, disks ...*fakeDisk) *fakeMachine {
	ram, err := memory.New(uint64(pages) * memory.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	m := &fakeMachine{t: t, ram: ram, disks: disks, asked: make(chan struct{}, 1), closed: make(chan struct{}), dirty: map[int]bool{}, damaged: map[int]bool{}}
	m.resumed = sync.NewCond(&m.lock)
	go m.run()
	t.Cleanup(func() {
		close(m.closed)
		synctest.Wait()
		ram.Close()
	})
	return m
}

// run is the vCPU's thread as far as pauses go.
func (m *fakeMachine) run() {
	for {
		select {
		case <-m.asked:
		case <-m.closed:
			return
		}
		m.lock.Lock()
		if !m.stopped {
			m.staying = !m.onPause(m)
			m.resumed.Broadcast()
		}
		m.lock.Unlock()
	}
}

func (m *fakeMachine) RAM() *memory.RAM { return m.ram }
func (m *fakeMachine) RequestPause() {
	select {
	case m.asked <- struct{}{}:
	default:
	}
}
func (m *fakeMachine) Stop() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.stopped = true
	return nil
}
func (m *fakeMachine) SetDirtyLogging(on bool) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.logging, m.watched = on, m.ram.Pages()
	m.dirty = map[int]bool{}
	for i := range m.ram.Pages() {
		m.dirty[i] = on
	}
	return nil
}

// Rewatch leaves all pages to Watch. What is written to them until then is not recorded.
func (m *fakeMachine) Rewatch() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.logging, m.watched, m.dirty = true, 0, map[int]bool{}
	return nil
}

func (m *fakeMachine) Watch(upTo int) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if !m.logging {
		return errors.New("dirty logging is off")
	}
	m.watched = max(m.watched, upTo)
	return nil
}

func (m *fakeMachine) ForgetDirty() error {
	if err := m.SetDirtyLogging(true); err != nil {
		return err
	}
	m.dirty = map[int]bool{}
	return nil
}
func (m *fakeMachine) DirtyCount() (int, error) {
	m.lock.Lock()
	defer m.lock.Unlock()
	return len(m.dirty), nil
}
func (m *fakeMachine) Emit(nic int, frame []byte) error {
	if m.check != nil {
		m.check(string(frame))
	}
	m.wireMu.Lock()
	defer m.wireMu.Unlock()
	m.wire = append(m.wire, string(frame))
	return nil
}
func (m *fakeMachine) OnReceive(fn func(int, []byte)) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.receive = fn
}
func (m *fakeMachine) CopyDisk(disk int, offset, n int64) {
	go func() {
		if m.slowDisk != nil {
			<-m.slowDisk
		}
		m.lock.Lock()
		defer m.lock.Unlock()
		b := make([]byte, n)
		m.disks[disk].ReadAt(b, offset)
		if blockfile.IsZero(b) {
			m.out.DiskZeroed(disk, offset, n, true)
			return
		}
		m.out.DiskWritten(disk, offset, b)
	}()
}
func (m *fakeMachine) ChangingDisks(fn func(disk int, offset, n int64)) {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, w := range m.flight {
		fn(int(w.Disk), w.Offset, w.Len())
	}
}

func (m *fakeMachine) ReadDisk(disk int, offset, n int64, piece func(offset, n int64, data []byte), done func(error)) {
	go func() {
		m.lock.Lock()
		defer m.lock.Unlock()
		for end := offset + n; offset < end; offset += 256 << 10 {
			b := make([]byte, min(end-offset, 256<<10))
			m.disks[disk].ReadAt(b, offset)
			if blockfile.IsZero(b) {
				piece(offset, int64(len(b)), nil)
			} else {
				piece(offset, int64(len(b)), b)
			}
		}
		done(nil)
	}()
}

// Capture is called in OnPause, with the device lock held.
func (m *fakeMachine) Capture(c *vmm.Capture) error {
	if !m.logging {
		return errors.New("dirty logging is off")
	}
	own, _ := m.ram.TakeDirty()
	for i := range own.Pages() {
		if i < m.watched {
			m.dirty[i] = true
		}
	}
	c.Dirty = c.Dirty[:0]
	from := m.next
	if m.next = 0; c.MaxPages == 0 {
		from = 0
	}
	for i := from; i < m.ram.Pages(); i++ {
		if !m.dirty[i] {
			continue
		}
		if c.MaxPages > 0 && len(c.Dirty) == c.MaxPages {
			m.next = i
			break
		}
		delete(m.dirty, i)
		c.Dirty = append(c.Dirty, uint32(i))
	}
	c.Partial = false
	for _, dirty := range m.dirty {
		c.Partial = c.Partial || dirty
	}
	c.Collect(m.ram.Bytes())
	if err := m.fail; err != nil { // as late as a capture can
		m.fail = nil
		for _, page := range c.Dirty {
			m.dirty[int(page)] = true
		}
		return err
	}
	m.captures++
	m.largest = max(m.largest, len(c.Pages))
	c.State = append(c.State[:0], m.state()...)
	return nil
}

func (m *fakeMachine) State() ([]byte, error) { return []byte(m.state()), nil }

func (m *fakeMachine) PageDirty(page int) (bool, error) {
	m.lock.Lock()
	defer m.lock.Unlock()
	if !m.logging {
		return false, errors.New("dirty logging is off")
	}
	return m.dirty[page] || page >= m.watched, nil
}
func (m *fakeMachine) Heal(page int, data []byte) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.healed = append(m.healed, page)
	delete(m.damaged, page)
	copy(m.ram.Page(page), data)
	return nil
}
func (m *fakeMachine) StillDamaged(page int) bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.damaged[page]
}
func (m *fakeMachine) GiveUpDamage() {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.gaveUp = true
}
func (m *fakeMachine) FoundDamaged(int) {}

// damage corrupts the page and notifies the Engine, as a machine would.
func (m *fakeMachine) damage(e *Engine, page int) {
	m.lock.Lock()
	for i := range m.ram.Page(page) {
		m.ram.Page(page)[i] ^= 0x5a
	}
	m.damaged[page] = true
	m.lock.Unlock()
	e.Damaged(vmm.MemoryFault{Page: page, VCPU: 0})
}

// guest does something as the guest would: not while it stands still. It reports whether it ran.
func (m *fakeMachine) guest(fn func()) bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.staying || m.stopped {
		return false
	}
	m.serial++
	fn()
	return true
}

func (m *fakeMachine) writePage(i int, fill byte) {
	for j := range m.ram.Page(i) {
		m.ram.Page(i)[j] = fill
	}
	if m.logging && i < m.watched {
		m.dirty[i] = true
	}
}

// state is what a capture finds. A later one is the greater string.
func (m *fakeMachine) state() string { return fmt.Sprintf("serial %08d", m.serial) }

func (m *fakeMachine) send(frame string) bool {
	return m.guest(func() {
		m.writePage(1, byte(m.serial))
		m.wireMu.Lock()
		if m.since == nil {
			m.since = make(map[string]string)
		}
		m.since[frame] = m.state()
		m.wireMu.Unlock()
		m.out.Transmit(0, []byte(frame))
	})
}

func (m *fakeMachine) writeDisk(disk int, offset int64, data []byte) bool {
	return m.guest(func() {
		d := m.disks[disk]
		d.mu.Lock()
		copy(d.data[offset:], data)
		d.mu.Unlock()
		if buffer := bytes.Clone(data); !m.out.DiskWritten(disk, offset, buffer) {
			clear(buffer) // as the next request would
		}
	})
}

func (m *fakeMachine) zeroDisk(disk int, offset, n int64) bool {
	return m.guest(func() {
		d := m.disks[disk]
		d.mu.Lock()
		clear(d.data[offset : offset+n])
		d.mu.Unlock()
		m.out.DiskZeroed(disk, offset, n, m.serial%2 == 0)
	})
}

func (m *fakeMachine) left() []string {
	m.wireMu.Lock()
	defer m.wireMu.Unlock()
	return append([]string(nil), m.wire...)
}

// fakeHost is the process. Raft answers at once, unless it is configured not to.
type fakeHost struct {
	t     testing.TB
	state *raftstate.State
	index uint64
	e     *Engine

	mu      sync.Mutex
	silent  bool // no answers
	waiting []raftstate.Command
	noMark  bool
	ended   chan primaryfsm.Outcome
	refused []string
	kinds   []raftstate.Kind
	links   []ipc.Link // reported as changed
}

func newFakeHost(t testing.TB) *fakeHost {
	h := &fakeHost{t: t, state: raftstate.NewState(), ended: make(chan primaryfsm.Outcome, 1)}
	spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1}
	h.apply(raftstate.Command{Kind: raftstate.Create, Guest: "g", ID: "create", Spec: &spec})
	h.apply(raftstate.Command{Kind: raftstate.Start, Guest: "g", ID: "start", By: processA})
	return h
}

func (h *fakeHost) apply(c raftstate.Command) raftstate.Verdict {
	h.index++
	return h.state.Apply(c, h.index)
}

func (h *fakeHost) now() raftstate.Assignment {
	h.mu.Lock()
	defer h.mu.Unlock()
	a, _ := h.state.Guest("g")
	return a
}

func (h *fakeHost) Propose(c raftstate.Command) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.kinds = append(h.kinds, c.Kind)
	if h.silent {
		h.waiting = append(h.waiting, c)
		return
	}
	go h.commit(c)
}

// commit applies a command, then notifies the Engine as the daemon would.
func (h *fakeHost) commit(c raftstate.Command) {
	h.mu.Lock()
	v := h.apply(c)
	h.mu.Unlock()
	h.e.Assigned(v.Assignment)
	h.e.Answered(ipc.Answer{ID: c.ID, Verdict: &v})
}

func (h *fakeHost) setSilent(silent bool) {
	h.mu.Lock()
	h.silent = silent
	waiting := h.waiting
	h.waiting = nil
	h.mu.Unlock()
	if !silent {
		for _, c := range waiting {
			h.commit(c)
		}
	}
}

func (h *fakeHost) WriteMarker(t raftstate.Term) {
	if !h.noMark {
		go h.e.MarkerDurable(t)
	}
}
func (h *fakeHost) Refused(why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refused = append(h.refused, why)
}
func (h *fakeHost) Ended(o primaryfsm.Outcome, _ raftstate.Assignment, _ string) { h.ended <- o }
func (h *fakeHost) Healed(int, time.Duration)                                    {}
func (h *fakeHost) ReplicaLost([]uint32, bool)                                   {}
func (h *fakeHost) ReplicaDiskLost(int, []checkpoint.BlockRange, bool)           {}
func (h *fakeHost) Changed()                                                     {}
func (h *fakeHost) LinkChanged(l ipc.Link) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.links = append(h.links, l)
}

// fakeReplica holds an image and acknowledges, as far as the test lets it.
type fakeReplica struct {
	t         testing.TB
	processID raftstate.ProcessID
	ram       *memory.RAM
	disks     []*fakeDisk
	zeros     int64 // bytes of disks that came as zeros

	mu          sync.Mutex
	held        string // the newest machine state that was acknowledged
	conn        net.Conn
	w           *fakeWriter
	last        raftstate.Epoch
	sum         checkpoint.Digest
	whole       bool
	state       string
	frames      []checkpoint.Frame
	recv        []string
	recvEpochs  []raftstate.Epoch
	flags       checkpoint.Flags
	keep        bool // acknowledge nothing
	keepWhole   bool // acknowledge no whole epoch
	kept        []*checkpoint.Ack
	mute        bool // no heartbeats
	epochs      int
	pages       int
	fills       int
	resumes     int
	refuse      string
	goodbye     string
	higher      raftstate.Term
	wanted      []uint32
	wantedOf    raftstate.Epoch // they are to be copied as of that epoch, or a later one
	compared    int             // pages, by their sums
	differed    []uint32        // those of them that were something else
	slowCopy    chan struct{}   // copies of pages wait for it
	busy        chan struct{}   // an answer to a Hello waits for it; nil: none does
	unreadable  bool            // its disks
	deaf        bool            // for questions about them
	scrubbed    int             // bytes of them, by their sums
	lost        []checkpoint.BlockRange
	record      *fakeRecord // of its disks; nil: it reports none
	answer      chan *checkpoint.DiskChanges
	digested    int                   // chunks, by the record
	named       []checkpoint.DiskBase // by the primary
	partial     []checkpoint.PartialBase
	gone        bool
	keepsMemory bool                 // over a resync, as a real replica does; otherwise a sync must not rely on any page
	links       map[string]*fakeLink // by address; none: all is well
	// called takes calls in place of the replica, if it is not nil.
	called func(context.Context, Route) (net.Conn, error)
}

// fakeWriter makes concurrent writers wait on a channel. A write to a pipe that the primary has abandoned blocks until a
// timer closes the pipe, and synctest's clock does not advance while a goroutine waits for checkpoint.Writer's mutex.
type fakeWriter struct {
	w    *checkpoint.Writer
	lock chan struct{}
}

func newFakeWriter(conn net.Conn) *fakeWriter {
	return &fakeWriter{w: checkpoint.NewWriter(conn), lock: make(chan struct{}, 1)}
}

func (w *fakeWriter) Write(m checkpoint.Message) error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	return w.w.Write(m)
}

func newFakeReplica(t testing.TB, pages int, disks ...*fakeDisk) *fakeReplica {
	ram, err := memory.New(uint64(pages) * memory.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ram.Close() })
	return &fakeReplica{t: t, processID: processB, ram: ram, disks: disks}
}

func (r *fakeReplica) dial(ctx context.Context, to Route) (net.Conn, error) {
	r.mu.Lock()
	l := r.links[to.Address]
	gone, called := r.gone, r.called
	r.mu.Unlock()
	if called != nil {
		return called(ctx, to)
	}
	if l != nil && !l.call() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if gone {
		return nil, errors.New("connection refused")
	}
	here, there := net.Pipe()
	if l != nil {
		here, there = l.over(here, to.Small), l.over(there, to.Small)
	}
	go r.serve(there)
	return here, nil
}

// scribble leaves whatever may have been there. The primary waits for a welcome meanwhile, and gives up after handshakeTimeout: byte by
// byte it would take longer than that on a busy emulated host.
func scribble(ram []byte) {
	ram[0] = 0xee
	for n := 1; n < len(ram); n *= 2 {
		copy(ram[n:], ram[:n])
	}
}

func (r *fakeReplica) serve(conn net.Conn) {
	defer conn.Close()
	rd := checkpoint.NewReader(conn, r.ram, checkpoint.DefaultLimits())
	defer rd.Close()
	w := newFakeWriter(conn)
	m, err := rd.Next()
	if err != nil {
		return
	}
	for {
		p, ok := m.(*checkpoint.Probe)
		if !ok {
			break
		}
		if w.Write(p) != nil {
			return
		}
		if m, err = rd.Next(); err != nil {
			return
		}
	}
	hello := m.(*checkpoint.Hello)
	r.mu.Lock()
	if busy := r.busy; busy != nil {
		r.mu.Unlock()
		<-busy
		r.mu.Lock()
	}
	welcome := &checkpoint.Welcome{Version: checkpoint.Version, Stream: hello.Stream, ProcessID: r.processID, Refused: r.refuse}
	if hello.Resume {
		// What it reports here counts as acknowledged.
		welcome.LastEpoch, welcome.LastDigest = r.last, r.sum
		r.held = r.state
		rd.Expect(r.last, r.sum)
		r.resumes++
	} else {
		r.fills++
		if r.whole = false; !r.keepsMemory {
			scribble(r.ram.Bytes())
		}
	}
	r.conn, r.w = conn, w
	refuse := r.refuse
	r.mu.Unlock()
	if w.Write(welcome) != nil || refuse != "" {
		return
	}
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		for n := uint64(0); ; n++ {
			r.mu.Lock()
			mute := r.mute
			r.mu.Unlock()
			if !mute && w.Write(&checkpoint.Heartbeat{Term: hello.Term, Sequence: n}) != nil {
				return
			}
			select {
			case <-stop:
				return
			case <-time.After(25 * time.Millisecond):
			}
		}
	}()
	if !hello.Resume {
		answer := make(chan *checkpoint.DiskChanges, 1)
		r.get(func() { r.answer = answer })
		go r.digests(w, answer, stop)
	}
	for {
		m, err := rd.Next()
		if err != nil {
			return
		}
		r.mu.Lock()
		switch m := m.(type) {
		case *checkpoint.Staged:
			m.Apply(r.ram)
			for _, wr := range m.Writes {
				copy(r.disks[wr.Disk].data[wr.Offset:], wr.Data)
				clear(r.disks[wr.Disk].data[wr.Offset:][:wr.Zeros])
				r.zeros += wr.Zeros
			}
			r.last, r.sum, r.state, r.flags = m.Number, m.Digest, string(m.State), m.Flags
			r.whole = m.Flags&checkpoint.FlagSyncing == 0
			r.frames = append(r.frames, m.Frames...)
			r.epochs++
			r.pages += m.PageCount()
			m.Release()
			keep := r.keep || r.keepWhole && r.whole
			if !keep {
				r.held = r.state
			}
			ack := &checkpoint.Ack{Epoch: m.Number, Digest: m.Digest}
			if keep {
				r.kept = append(r.kept, ack)
				break
			}
			r.mu.Unlock()
			if w.Write(ack) != nil || w.Write(&checkpoint.Durable{Epoch: ack.Epoch}) != nil {
				return
			}
			r.mu.Lock()
		case *checkpoint.DiskChanges:
			r.answer <- m
		case *checkpoint.PartialBase:
			r.partial = append(r.partial, *m)
		case *checkpoint.DiskBase:
			r.named = append(r.named, *m)
		case *checkpoint.Received:
			for _, f := range m.Frames {
				r.recv = append(r.recv, string(f.Data))
				r.recvEpochs = append(r.recvEpochs, f.Epoch)
			}
		case *checkpoint.PageSums:
			differs := &checkpoint.PagesLost{Differs: true}
			for i, p := range m.Pages {
				if checkpoint.PageSum(r.ram.Page(int(p))) != m.Sums[i] {
					differs.Pages = append(differs.Pages, p)
				}
			}
			r.compared += len(m.Pages)
			if m.Epoch != r.last {
				r.t.Errorf("sums of epoch %d at epoch %d", m.Epoch, r.last)
			}
			if len(differs.Pages) > 0 {
				r.differed = append(r.differed, differs.Pages...)
				r.mu.Unlock()
				if w.Write(differs) != nil {
					return
				}
				r.mu.Lock()
			}
		case *checkpoint.PagesWanted:
			r.wanted, r.wantedOf = append(r.wanted, m.Pages...), m.Epoch
			last := r.last
			r.mu.Unlock()
			if r.slowCopy != nil {
				<-r.slowCopy
			}
			for _, p := range m.Pages {
				if w.Write(&checkpoint.PageCopy{Page: p, Epoch: last, Data: bytes.Clone(r.ram.Page(int(p)))}) != nil {
					return
				}
			}
			r.mu.Lock()
		case *checkpoint.BlockSums:
			if m.Epoch != r.last {
				r.t.Errorf("sums of epoch %d at epoch %d", m.Epoch, r.last)
			}
			lost := &checkpoint.BlocksLost{Disk: m.Disk, Differs: true}
			for _, b := range m.Ranges {
				data := r.disks[m.Disk].data[b.Offset:][:b.Bytes]
				if b.Zero && !blockfile.IsZero(data) || !b.Zero && checkpoint.SumBlocks(b.Offset, data) != b {
					lost.Ranges = append(lost.Ranges, b.BlockRange)
				}
				r.scrubbed += b.Bytes
			}
			if len(lost.Ranges) > 0 {
				r.lost = append(r.lost, lost.Ranges...)
				r.mu.Unlock()
				if w.Write(lost) != nil {
					return
				}
				r.mu.Lock()
			}
		case *checkpoint.BlocksWanted:
			if r.deaf {
				break
			}
			c := &checkpoint.BlocksCopy{ID: m.ID, Epoch: r.last}
			if !r.unreadable {
				c.Data = bytes.Clone(r.disks[m.Disk].data[m.Offset:][:m.Bytes])
			}
			r.mu.Unlock()
			if w.Write(c) != nil {
				return
			}
			r.mu.Lock()
		case *checkpoint.Goodbye:
			r.goodbye = m.Reason
		case *checkpoint.HigherTerm:
			r.higher = m.Term
		}
		r.mu.Unlock()
	}
}

// setKeep has acknowledgements kept back, or sent: in order, so what comes while they are sent is kept back as well.
func (r *fakeReplica) setKeep(keep bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !keep && len(r.kept) > 0 {
		kept, w := r.kept, r.w
		r.kept, r.held = nil, r.state
		r.mu.Unlock()
		for _, a := range kept {
			w.Write(a)
		}
		r.mu.Lock()
	}
	if r.keep = keep; !keep {
		r.held = r.state
	}
}

func (r *fakeReplica) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kept = nil
	if r.conn != nil {
		r.conn.Close()
	}
}

func (r *fakeReplica) get(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

// bench is a primary with its surroundings, in a synctest bubble.
type bench struct {
	t  testing.TB
	m  *fakeMachine
	h  *fakeHost
	r  *fakeReplica
	e  *Engine
	mu sync.Mutex
	// skew is how far the clock has jumped without anybody running.
	skew time.Duration
	// preconnected is a connection that the peer has made over the first link, or nil.
	preconnected net.Conn
}

// ready is Config's.
func (b *bench) ready(raftstate.ProcessID) (net.Conn, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.preconnected
	b.preconnected = nil
	return c, 0
}

const testPages = 600

func newBench(t testing.TB, diskBytes int) *bench {
	rng := rand.New(rand.NewPCG(1, 2))
	var here, there []*fakeDisk
	if diskBytes > 0 {
		a, b := &fakeDisk{data: make([]byte, diskBytes)}, &fakeDisk{data: make([]byte, diskBytes)}
		for i := range a.data {
			a.data[i] = byte(rng.Uint32())
		}
		copy(b.data[diskBytes/2:], a.data[diskBytes/2:]) // the other half differs
		clear(a.data[diskBytes/2 : diskBytes*3/4])       // what is empty here and not there
		clear(a.data[:diskBytes/8])                      // and on both
		here, there = append(here, a), append(there, b)
	}
	b := &bench{t: t, m: newFakeMachine(t, testPages, here...), h: newFakeHost(t), r: newFakeReplica(t, testPages, there...)}
	for i := range b.m.ram.Bytes() {
		b.m.ram.Bytes()[i] = byte(rng.Uint32())
	}
	clear(b.m.ram.Page(7))
	start := time.Now()
	cfg := Config{
		ScrubPages: -1, ScrubBytes: -1, // what a test damages is its own to find
		Guest: "g", Self: processA, Machine: b.m, Host: b.h, Dial: b.r.dial, SpareConn: b.ready, SyncPages: 128, MACs: func() []net.HardwareAddr { return []net.HardwareAddr{{2, 0, 0, 0, 0, 1}} },
		Now: func() time.Duration {
			b.mu.Lock()
			defer b.mu.Unlock()
			return time.Hour + time.Since(start) + b.skew
		},
		Console: func(p []byte) { b.m.Emit(0, append([]byte("console: "), p...)) },
	}
	for _, d := range here {
		disks := append(cfg.disks(), d)
		cfg.Disks = func() []Disk { return disks }
	}
	e, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	b.e, b.h.e, b.m.out, b.m.onPause = e, e, e, e.OnPause
	return b
}

func (b *bench) begin() {
	b.t.Helper()
	if err := b.e.Begin(Start{Assignment: b.h.now()}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) status() ipc.Status {
	s := ipc.Status{ProcessID: processA}
	b.e.Status(&s)
	s.Detail = health.Describe(&s)
	return s
}

// until lets (fake) time pass until something is so.
func (b *bench) until(what string, fn func() bool) {
	b.t.Helper()
	for range 4000 {
		synctest.Wait()
		if fn() {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
	b.t.Fatalf("never: %s (mode %s: %s)", what, b.status().Mode, b.status().Detail)
}

func (b *bench) untilMode(mode string) {
	b.t.Helper()
	b.until(mode, func() bool { return b.status().Mode == mode })
}

// protect brings the guest to protected.
func (b *bench) protect() {
	b.t.Helper()
	b.begin()
	b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Address: "b:1"})
	b.untilMode("protected")
}

// outage keeps the guest from its replica, and has it write all of its memory meanwhile.
func (b *bench) outage() {
	b.t.Helper()
	b.r.get(func() { b.r.gone = true })
	b.r.cut()
	b.untilMode("solo")
	b.m.guest(func() {
		for i := range testPages {
			b.m.writePage(i, 0x77)
		}
		b.m.largest = 0
	})
}

// sendAll begins, and returns when the replica has been sent the whole memory and has acknowledged none of it.
func (b *bench) sendAll() {
	b.t.Helper()
	b.e.cfg.SyncPages = testPages
	b.r.setKeep(true)
	b.begin()
	b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Address: "b:1"})
	b.until("everything sent", func() bool {
		var sent bool
		b.r.get(func() { sent = b.r.pages >= testPages })
		return sent
	})
}

// same compares the two copies. Nothing may be under way.
func (b *bench) same() {
	b.t.Helper()
	b.r.mu.Lock()
	defer b.r.mu.Unlock()
	b.m.lock.Lock()
	defer b.m.lock.Unlock()
	for i := range testPages {
		if !bytes.Equal(b.m.ram.Page(i), b.r.ram.Page(i)) {
			b.t.Fatalf("page %d differs", i)
		}
	}
	for i := range b.m.disks {
		if !bytes.Equal(b.m.disks[i].data, b.r.disks[i].data) {
			b.t.Fatalf("disk %d differs", i)
		}
	}
	if want := b.m.state(); b.r.state != want {
		b.t.Fatalf("state %q, want %q", b.r.state, want)
	}
}

// jump simulates a stall of the whole process.
func (b *bench) jump(d time.Duration) {
	b.mu.Lock()
	b.skew += d
	b.mu.Unlock()
}

func (b *bench) close() {
	b.e.Close()
	synctest.Wait()
}
