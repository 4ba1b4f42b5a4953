package vmm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/guests/ledger"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// branched stops a running machine, begins a branch, and returns a function that starts it from the state at that
// point. The pages are those of the image that have changed since.
func branched(t *testing.T, m *Machine, states chan []byte, transmit func(int, []byte)) (again func(changed ...int)) {
	t.Helper()
	m.RequestPause()
	state := <-states
	to := Branch{Transmit: transmit, Stuck: func(why string) { t.Error(why) }, Failed: func(err error) { t.Error(err) }}
	if err := errors.Join(m.Stop(), m.RAM().SplitImage(), m.Branch(to)); err != nil {
		t.Fatal(err)
	}
	return func(changed ...int) {
		t.Helper()
		set := memory.NewPageSet(m.RAM().Pages())
		for _, p := range changed {
			set.Add(p/64, 1<<(p%64))
		}
		if err := errors.Join(m.Stop(), m.Rewind(set), m.LoadState(state)); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(m.RAM().Bytes()[guestHeap:], m.RAM().ImageBytes()[guestHeap:]) {
			t.Fatal("after a rewind the guest's memory is not the image")
		}
		start(t, m)
	}
}

// stays is an OnPause that hands the state over.
func stays(t *testing.T, states chan []byte) func(*Pause) bool {
	return func(p *Pause) bool {
		state, err := p.State()
		if err != nil {
			t.Error(err)
		}
		states <- state
		return false
	}
}

func TestWhatAGuestWritesInABranchIsTakenBack(t *testing.T) { eachLog(t, takenBack) }

func takenBack(t *testing.T) {
	const first, other = guestHeap / memory.PageSize, (guestHeap + 2<<20) / memory.PageSize
	states := make(chan []byte, 1)
	m := newMachine(t, Config{MemoryBytes: 16 << 20, OnPause: stays(t, states)})
	load(t, m, writeList(), nil)
	if err := m.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	w, image := &writer{m: m}, m.RAM().Image()
	w.list(t, []int{first, first + 1})
	w.write(t)
	counts := func(what string, page int, guest, kept byte) {
		t.Helper()
		if g, i := m.RAM().Page(page)[128], image.Page(page)[128]; g != guest || i != kept {
			t.Fatalf("%s: the guest has counted to %d and the image to %d; want %d and %d", what, g, i, guest, kept)
		}
	}
	again := branched(t, m, states, nil)
	for range 3 { // a page that is written run after run has to be logged each time
		again()
		w.write(t)
		w.write(t)
		counts("in a branch", first, 3, 1)
	}
	image.Page(first + 1)[128] = 10
	again(first + 1)
	w.write(t)
	counts("after an epoch", first+1, 11, 10)

	h, err := m.Halt()
	if err = errors.Join(err, m.Merge(), m.Unbranch(), m.LoadState(h.State)); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	w.write(t)
	counts("after a failover", first+1, 12, 12)
	counts("after a failover", other, 0, 0)
}

// The CPU must not cache a translation that an epoch has changed.
func TestABranchFollowsPageTablesThatHaveChanged(t *testing.T) {
	const from, to = guestHeap, guestHeap + 2<<20
	states := make(chan []byte, 1)
	m := newMachine(t, Config{MemoryBytes: 16 << 20, OnPause: stays(t, states)})
	load(t, m, writeList(), nil)
	if err := m.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	w := &writer{m: m}
	w.list(t, []int{from / memory.PageSize})
	w.write(t)
	again := branched(t, m, states, nil)
	again()
	w.write(t)
	entry := m.RAM().ImageBytes()[guestTables+8*(from>>21):]
	binary.LittleEndian.PutUint64(entry, binary.LittleEndian.Uint64(entry)+to-from)
	again(guestTables / memory.PageSize)
	w.write(t)
	if old, fresh := m.peek(from+128), m.peek(to+128); old != 1 || fresh != 1 {
		t.Errorf("the guest has counted to %d in the page that it had, and to %d in the one that it has; want 1 and 1", old, fresh)
	}
}

func TestABranchIsIsolatedFromTheNetwork(t *testing.T) {
	requireKVM(t)
	world, primary, states := &transcript{}, &transcript{}, make(chan []byte, 1)
	tap, far := wire(t)
	m := newMachine(t, Config{Kernel: ledger.Image(), Cmdline: "ip=10.0.0.2/24", Output: world,
		Disks: []DiskConfig{{File: disk(t, 64<<20)}}, Nets: []NetConfig{{Tap: tap, MAC: guestMAC}}, OnPause: stays(t, states)})
	if err := errors.Join(m.Boot(), m.SetDirtyLogging(true)); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest is ready", func() bool { return strings.Contains(world.text(), "ledger: ready") })
	branched(t, m, states, primary.Transmit)()
	if _, err := far.Write(whoHas); err != nil {
		t.Fatal(err)
	}
	m.Feed(0, []byte("no frame"))
	m.Feed(7, whoHas)
	m.Feed(0, whoHas)
	eventually(t, "the guest answers what it is fed", primary.answered)
	if _, err := m.Halt(); err != nil || world.answered() {
		t.Errorf("%v; its output reached the network: %t", err, world.answered())
	}
	if n, err := tap.Files()[0].Read(make([]byte, 2000)); err != nil || n != len(whoHas) {
		t.Errorf("a branch takes frames from its tap: %d bytes are left, %v", n, err)
	}
}
