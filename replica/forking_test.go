package replica

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	realmemory "github.com/pollux-ha/pollux/vmm/memory"
)

// forkRig is a replica on real memory and a real disk, and a primary that changes both at random.
type forkRig struct {
	*rig
	fakePrimary *fakePrimary
	memory      *realmemory.RAM
	chance      *rand.Rand
	epoch       raftstate.Epoch
	disk        []byte                        // as the primary has it
	was         map[raftstate.Epoch][2][]byte // memory and disk at the end of each epoch
}

func newForkRig(t *testing.T, seed uint64) *forkRig {
	r := &forkRig{chance: rand.New(rand.NewPCG(seed, 0)), epoch: 4, disk: make([]byte, diskBytes), was: map[raftstate.Epoch][2][]byte{}}
	r.rig, r.fakePrimary, r.memory = protectedRig(t)
	for e := 1; e <= 4; e++ {
		copy(r.disk[e*512:], fmt.Sprint("write ", e))
	}
	waitState(t, r.side, replicafsm.Replica)
	return r
}

// randomize fills p with noise, or occasionally with zeros, and reports which.
func (r *forkRig) randomize(p []byte) (zeros bool) {
	clear(p)
	if r.chance.IntN(4) == 0 {
		return true
	}
	var seed [32]byte
	seed[0], seed[1] = byte(r.chance.Uint32()), byte(r.chance.Uint32())
	_, _ = rand.NewChaCha8(seed).Read(p)
	return false
}

// step has the replica acknowledge an epoch: a run of pages, which it gives back to the host if they are zero, and writes of any alignment.
func (r *forkRig) step() {
	r.epoch++
	ep := &checkpoint.Epoch{Number: r.epoch, Term: 2, State: fmt.Append(nil, "state ", r.epoch)}
	first := r.chance.IntN(pages - 16)
	for p := range 1 + r.chance.IntN(16) {
		ep.Pages = append(ep.Pages, uint32(first+p))
	}
	ep.Data = r.fakePrimary.ram[first*checkpoint.PageSize:][:len(ep.Pages)*checkpoint.PageSize]
	r.randomize(ep.Data)
	for range r.chance.IntN(4) {
		n := 512 * (1 + r.chance.IntN(80))
		w := checkpoint.DiskWrite{Offset: int64(512 * r.chance.IntN((diskBytes-n)/512+1))}
		if p := r.disk[w.Offset:][:n]; r.randomize(p) {
			w.Zeros, w.Unmap = int64(n), r.chance.IntN(2) == 0
		} else {
			w.Data = slices.Clone(p)
		}
		ep.Writes = append(ep.Writes, w)
	}
	if _, err := r.fakePrimary.enc.Encode(r.fakePrimary.w, ep); err != nil {
		r.t.Fatal(err)
	}
	r.fakePrimary.acked(r.epoch)
}

// requestFork requests a fork, and returns its end of the connection. over receives the reason why it ended.
func (r *forkRig) requestFork(spaceBytes int64) (conn net.Conn, o *fork.Origin, over <-chan error) {
	here, there := net.Pipe()
	o = fork.NewOrigin(r.t.Context(), there, io.NewSectionReader(r.memory, 0, int64(r.memory.Size())), r.store, spaceBytes)
	r.side.Fork(o)
	why := make(chan error, 1)
	var served sync.WaitGroup
	served.Go(func() { why <- o.Serve() })
	r.t.Cleanup(func() {
		here.Close()
		served.Wait()
	})
	return here, o, why
}

// begin lets epochs pass until the fork has its point in time.
func (r *forkRig) begin(o *fork.Origin) {
	for r.was[r.epoch] = [2][]byte{slices.Clone(r.fakePrimary.ram), slices.Clone(r.disk)}; !o.Begun(); {
		r.step()
		r.was[r.epoch] = [2][]byte{slices.Clone(r.fakePrimary.ram), slices.Clone(r.disk)}
	}
}

func (r *forkRig) open(spaceBytes int64) (*fork.Fork, *fork.Disk) {
	conn, o, _ := r.requestFork(spaceBytes)
	r.begin(o)
	f, err := fork.Open(conn, diskBytes)
	if err != nil {
		r.t.Fatal(err)
	}
	disks, err := f.Disks()
	if err != nil {
		r.t.Fatal(err)
	}
	return f, disks[0]
}

// takesOver ends the stream, and checks that the guest goes on with all that its primary had.
func (r *forkRig) takesOver() {
	r.t.Helper()
	r.fakePrimary.conn.Close()
	await(r.t, r.h.proposals, "proposal")
	r.applied(3, raftstate.Solo, b2, raftstate.ProcessID{}, r.epoch)
	if i := await(r.t, r.h.activated, "activation"); i.Epoch != r.epoch {
		r.t.Errorf("the guest goes on from epoch %d, not %d", i.Epoch, r.epoch)
	}
	if err := r.store.Flush(); err != nil {
		r.t.Fatal(err)
	}
	disk, err := r.store.ReadCommitted(0, 0, diskBytes)()
	if err != nil || !bytes.Equal(disk, r.disk) || !bytes.Equal(r.memory.Bytes(), r.fakePrimary.ram) {
		r.t.Errorf("the replica is not what the primary had (%v)", err)
	}
}

func TestAGuestThatDoesNothingIsForked(t *testing.T) {
	r := newForkRig(t, 1)
	r.step()
	conn, _, _ := r.requestFork(diskBytes)
	if err := r.fakePrimary.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
		t.Fatal(err)
	}
	f, err := fork.Open(conn, diskBytes)
	if err != nil {
		t.Fatal(err)
	}
	memory := make([]byte, len(r.fakePrimary.ram))
	if err := f.CopyMemory(memory, func(int64) {}); err != nil || f.Epoch != r.epoch || !bytes.Equal(memory, r.fakePrimary.ram) {
		t.Errorf("the fork has epoch %d of %d, or other memory (%v)", f.Epoch, r.epoch, err)
	}
}

func TestForkWaitsForAReportedPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newForkRig(t, 1)
		r.step()
		synctest.Wait() // otherwise the fork could begin with that epoch
		conn, o, _ := r.requestFork(diskBytes)
		clear(r.memory.Page(3))
		r.side.MarkPageLost(3)
		if err := r.fakePrimary.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
			t.Fatal(err)
		}
		expect[*checkpoint.PagesLost](r.fakePrimary)
		if o.Begun() {
			t.Fatal("the fork began with a damaged page")
		}

		r.fakePrimary.enc.Forget(3)
		repair := &checkpoint.Epoch{Number: r.epoch + 1, Term: 2, State: []byte("state"), Pages: []uint32{3}, Data: r.fakePrimary.ram.Page(3)}
		if _, err := r.fakePrimary.enc.Encode(r.fakePrimary.w, repair); err != nil {
			t.Fatal(err)
		}
		f, err := fork.Open(conn, diskBytes)
		if err != nil {
			t.Fatal(err)
		}
		memory := make([]byte, len(r.fakePrimary.ram))
		if err := f.CopyMemory(memory, func(int64) {}); err != nil || !bytes.Equal(memory, r.fakePrimary.ram) {
			t.Errorf("the fork's memory differs from the primary's (%v)", err)
		}
	})
}

// A page that turns out to be wrong ends a fork that may have yet to copy it, and no other.
func TestWrongPageEndsAForkThatCopiesMemory(t *testing.T) {
	for name, find := range map[string]func(*forkRig) checkpoint.Message{
		"reported": func(r *forkRig) checkpoint.Message {
			r.side.MarkPageLost(3)
			return &checkpoint.Heartbeat{Term: 2}
		},
		"scrubbed": func(r *forkRig) checkpoint.Message {
			return &checkpoint.PageSums{Epoch: r.epoch, Pages: []uint32{3}, Sums: []uint64{checkpoint.PageSum(r.fakePrimary.ram.Page(3))}}
		},
	} {
		for _, copied := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/copied=%t", name, copied), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newForkRig(t, 1)
					f, _ := r.open(diskBytes)
					copyMemory := func() error { return f.CopyMemory(make([]byte, len(r.fakePrimary.ram)), func(int64) {}) }
					if copied {
						if err := copyMemory(); err != nil {
							t.Fatal(err)
						}
					}
					synctest.Wait()
					r.memory.Page(3)[100] ^= 1
					if err := r.fakePrimary.w.Write(find(r)); err != nil {
						t.Fatal(err)
					}
					expect[*checkpoint.PagesLost](r.fakePrimary)
					if r.side.Forked() != copied {
						t.Errorf("the fork continues: %t", !copied)
					}
					if !copied && copyMemory() == nil {
						t.Error("the fork copied a wrong page")
					}
				})
			})
		}
	}
}

// Whatever the primary sends before, while and after the fork reads, and whatever the fork writes.
func TestAForkStaysAsOfItsEpoch(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := newForkRig(t, seed)
			for range 20 {
				r.step()
			}
			expectApplied(r)
			for range seed % 3 * 20 { // healed pages lie outside of the memory's file
				page := r.chance.IntN(pages)
				if err := r.memory.Replace(page, r.fakePrimary.ram.Page(page)); err != nil {
					t.Fatal(err)
				}
			}
			r.step()
			ackedEpoch := r.epoch
			f, disk := r.open(4 << 20)
			if f.Epoch < ackedEpoch || string(f.State) != fmt.Sprint("state ", f.Epoch) {
				t.Fatalf("a fork of epoch %d with %q, after %d was acknowledged", f.Epoch, f.State, ackedEpoch)
			}
			for range seed % 4 * 5 {
				r.step()
			}
			done := make(chan error, 1)
			go func() { done <- useFork(f, disk, r.was[f.Epoch], seed) }()
			for len(done) == 0 {
				r.step()
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			r.takesOver()
			if await(t, f.Done(), "end of the fork"); f.Err().Error() != errFailingOver.Error() {
				t.Errorf("the fork has ended with: %v", f.Err())
			}
			if _, err := disk.ReadAt(make([]byte, 512), 0); err == nil {
				t.Error("a fork that was dropped still reads")
			}
		})
	}
}

// expectApplied waits until the replica has applied the last epoch: it answers a question only then.
func expectApplied(r *forkRig) {
	if err := r.fakePrimary.w.Write(&checkpoint.PagesWanted{Pages: []uint32{0}}); err != nil {
		r.t.Fatal(err)
	}
	expect[*checkpoint.PageCopy](r.fakePrimary)
}

// useFork copies the memory, reads and writes the disk at random, and compares.
func useFork(f *fork.Fork, disk *fork.Disk, want [2][]byte, seed uint64) error {
	got := make([]byte, len(want[0]))
	if err := f.CopyMemory(got, func(int64) {}); err != nil || !bytes.Equal(got, want[0]) {
		return fmt.Errorf("the fork's memory is not that of epoch %d (%w)", f.Epoch, err)
	}
	own := &forkRig{chance: rand.New(rand.NewPCG(seed, 1))}
	for round := range 40 {
		n := 512 * (1 + own.chance.IntN(40))
		at := 512 * own.chance.IntN((diskBytes-n)/512+1)
		own.randomize(want[1][at:][:n])
		if _, err := disk.WriteAt(want[1][at:][:n], int64(at)); err != nil {
			return err
		}
		if at = 512 * own.chance.IntN(diskBytes/512); round%4 != 3 {
			n = min(n, diskBytes-at)
		} else {
			at, n = 0, diskBytes
		}
		if _, err := disk.ReadAt(got[:n], int64(at)); err != nil || !bytes.Equal(got[:n], want[1][at:][:n]) {
			return fmt.Errorf("%d bytes at %d of the fork's disk are not those of epoch %d and its own writes (%w)", n, at, f.Epoch, err)
		}
	}
	return nil
}

func TestAForkNeverCostsTheProtection(t *testing.T) {
	for name, c := range map[string]struct {
		spaceBytes int64
		fork       func(net.Conn)
		why        string // why it is dropped; empty: only by the failover
	}{
		"it never reads": {spaceBytes: 4 << 20, fork: func(net.Conn) {}},
		"it hangs in the middle of an answer": {spaceBytes: 4 << 20, fork: func(c net.Conn) {
			_, _ = c.Read(make([]byte, 3))
		}},
		"it dies": {spaceBytes: 4 << 20, fork: func(c net.Conn) { c.Close() }, why: "the fork has ended"},
		"it asks for nonsense": {spaceBytes: 4 << 20, why: "which it can't have", fork: func(c net.Conn) {
			go func() { _, _ = io.Copy(io.Discard, c) }()
			_, _ = c.Write(bytes.Repeat([]byte{0xff}, 16))
		}},
		"it has no space": {spaceBytes: 64 << 10, fork: func(c net.Conn) { go func() { _, _ = io.Copy(io.Discard, c) }() }, why: fork.ErrBufferFull.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			r := newForkRig(t, 1)
			conn, o, over := r.requestFork(c.spaceBytes)
			r.begin(o)
			c.fork(conn)
			for range 30 {
				r.step()
			}
			if c.why != "" {
				if err := await(t, over, "end of the fork"); !strings.Contains(err.Error(), c.why) {
					t.Errorf("the fork has ended with: %v", err)
				}
				r.step()
				if expectApplied(r); r.side.fork.Load() != nil {
					t.Error("epochs still pass a fork that is over")
				}
			} else if o.Dropped() {
				t.Error("the fork was dropped without need")
			}
			if r.takesOver(); !o.Dropped() {
				t.Error("the fork outlives the failover")
			}
		})
	}
}

func TestAForkEndsWithItsReplica(t *testing.T) {
	for name, c := range map[string]struct {
		happens func(*forkRig)
		why     error
	}{
		"a switchover": {func(r *forkRig) {
			r.epoch++
			r.fakePrimary.send(r.epoch, 2, checkpoint.FlagFinal, nil)
			r.fakePrimary.acked(r.epoch)
			r.applied(3, raftstate.Protected, b2, a1, r.epoch)
			await(r.t, r.h.activated, "activation")
		}, errFailingOver},
		"the end of the process": {func(r *forkRig) { r.side.Close() }, errNoReplica},
		"another fork":           {func(r *forkRig) { r.requestFork(1 << 20) }, errNewerFork},
	} {
		t.Run(name, func(t *testing.T) {
			r := newForkRig(t, 1)
			f, _ := r.open(4 << 20)
			c.happens(r)
			if await(t, f.Done(), "end of the fork"); f.Err().Error() != c.why.Error() {
				t.Errorf("the fork has ended with: %v", f.Err())
			}
		})
	}
}

func TestNoForkOfWhatIsNoReplica(t *testing.T) {
	r := newForkRig(t, 1)
	r.takesOver()
	conn, _, _ := r.requestFork(1 << 20)
	if _, err := fork.Open(conn, 0); err == nil || !strings.Contains(err.Error(), "no complete replica") {
		t.Errorf("a fork of a primary: %v", err)
	}
}
