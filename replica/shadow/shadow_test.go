package shadow

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// text is a disk.
type text struct {
	Storage // what no test here needs
	b       []byte
}

func (d *text) ReadAt(p []byte, off int64) (int, error)  { return copy(p, d.b[off:]), nil }
func (d *text) WriteAt(p []byte, off int64) (int, error) { return copy(d.b[off:], p), nil }
func (d *text) Size() int64                              { return int64(len(d.b)) }

// replica is a Runner with a machine that sends each frame back, in a synctest bubble.
type replica struct {
	*Runner
	t       *testing.T
	ram     *memory.RAM
	own     *text
	disk    *Disk
	settled chan struct{} // the store has written all that it was given; nil: it always has
	refuses error         // to load a state

	takes   func(checkpoint.Frame) bool // whether the stream has space for it at once; nil: never
	stalled chan struct{}               // the stream goes on; nil: it never waits

	mu     sync.Mutex
	to     vmm.Branch
	story  []string
	unread []vmm.Frame
}

func (r *replica) logf(format string, a ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.story = append(r.story, fmt.Sprintf(format, a...))
}

// want checks what has happened since its last call.
func (r *replica) want(story string) {
	r.t.Helper()
	synctest.Wait()
	if got := strings.Join(r.story, ", "); got != story {
		r.t.Fatalf("got  %s\nwant %s", got, story)
	}
	r.story = nil
}

// machine is the replica as its Runner sees it.
type machine struct{ *replica }

func (m machine) RAM() *memory.RAM             { return m.ram }
func (m machine) Branch(to vmm.Branch) error   { m.to = to; m.logf("branch"); return nil }
func (m machine) LoadState(state []byte) error { m.logf("load %s", state); return m.refuses }
func (m machine) AdvanceClock(d time.Duration) { m.logf("clock +%v", d) }
func (m machine) Start() error                 { return nil }
func (m machine) Stop() error                  { m.logf("stop"); return nil }
func (m machine) Merge() error                 { m.logf("merge"); return nil }
func (m machine) Unbranch() error              { m.logf("unbranch"); return nil }
func (m machine) Feed(nic int, frame []byte)   { m.to.Transmit(nic, frame) }

func (m machine) Rewind(changed *memory.PageSet) error {
	m.logf("rewind %v", slices.Collect(changed.Pages()))
	return nil
}

func (m machine) Halt() (vmm.Halted, error) {
	m.logf("halt")
	return vmm.Halted{State: []byte("halted"), Unread: m.unread}, nil
}

func withReplica(t *testing.T, test func(*replica)) {
	synctest.Test(t, func(t *testing.T) {
		ram, err := memory.New(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		defer ram.Close()
		r, began, overlay := &replica{t: t, ram: ram, own: &text{b: []byte("0123456789")}}, time.Now(), &Overlay{}
		r.disk = overlay.Disk(1, r.own)
		r.Runner = New(Config{
			Machine: machine{r}, Overlay: overlay, WriteBytes: 4 * writeCost, Clock: func() time.Duration { return time.Second + time.Since(began) },
			Applied: func() func() error {
				return func() error {
					if r.settled != nil {
						<-r.settled
					}
					return nil
				}
			},
			Output: func(id replicafsm.RunID, frames []checkpoint.Frame) {
				if r.stalled != nil {
					<-r.stalled
				}
				for _, f := range frames {
					r.logf("run %d sends %s from %d", id, f.Data, f.Epoch)
				}
			},
			TryOutput: func(id replicafsm.RunID, frames []checkpoint.Frame) bool {
				takes := r.takes != nil && r.takes(frames[0])
				if takes {
					r.logf("run %d sends %s at once", id, frames[0].Data)
				}
				return takes
			},
			Ended: func(id replicafsm.RunID, _ raftstate.Epoch, why string, failed bool) {
				t.Log(why)
				r.logf("run %d ends, failed: %t", id, failed)
			},
			Broken: func(err error) { t.Error(err) },
		})
		defer r.Wait()
		defer r.Close()
		test(r)
	})
}

// newRequest returns a request for a run from the epoch ten times its number, which was captured a millisecond ago.
func (r *replica) newRequest(id replicafsm.RunID, pages ...int) Request {
	return Request{ID: id, Common: 10 * raftstate.Epoch(id), State: fmt.Append(nil, 10*id), Captured: r.cfg.Clock() - time.Millisecond, Pages: slices.Values(pages)}
}

func (r *replica) begin(o Request) {
	r.Begin(o)
	synctest.Wait()
	r.story = nil
}

func (r *replica) write(off int64, s string) {
	r.t.Helper()
	if _, err := r.disk.WriteAt([]byte(s), off); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) reads(want string) {
	r.t.Helper()
	p := make([]byte, 8)
	if _, err := r.disk.ReadAt(p, 1); err != nil || string(p) != want {
		r.t.Fatalf("the guest reads %q, %v; want %q", p, err, want)
	}
}

func frames(epoch raftstate.Epoch, all ...string) (f []checkpoint.Frame) {
	for _, s := range all {
		f = append(f, checkpoint.Frame{Epoch: epoch, Data: []byte(s)})
	}
	return f
}

func TestARunGetsEachFrameOfItsEpochOnce(t *testing.T) {
	withReplica(t, func(r *replica) {
		o := r.newRequest(1, 3)
		o.Received = slices.Concat(frames(10, "old"), frames(11, "a"))
		r.Begin(o)
		r.want("branch, rewind [3], load 10, clock +1ms, run 1 sends a from 10")
		r.Deliver(slices.Concat(frames(11, "b", "c"), frames(21, "later")))
		r.want("run 1 sends b from 10, run 1 sends c from 10")
		r.Begin(r.newRequest(2, 4, 70))
		r.want("stop, rewind [4 70], load 20, clock +1ms")
		r.End()
		r.want("stop, unbranch")
	})
}

func TestAFrameThatIsSentAtOnceOvertakesNone(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.takes, r.stalled = func(f checkpoint.Frame) bool { return string(f.Data) != "large" }, make(chan struct{})
		r.begin(r.newRequest(1))
		r.Deliver(frames(11, "a", "b"))
		r.want("run 1 sends a at once, run 1 sends b at once")
		r.Deliver(frames(11, "large"))
		r.want("")
		r.Deliver(frames(11, "c"))
		r.want("")
		close(r.stalled)
		r.want("run 1 sends large from 10, run 1 sends c from 10")
		r.Deliver(frames(11, "d"))
		r.want("run 1 sends d at once")
		if m, err := r.Merge(1); err != nil || len(m.Sent) != 5 {
			t.Errorf("a failover repeats %d frames, %v", len(m.Sent), err)
		}
	})
}

func TestWhatARunHasWrittenGoesWithTheNextEpoch(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.begin(r.newRequest(1))
		r.write(0, "abcd")
		r.write(3, "X")
		if err := errors.Join(r.disk.Zero(8, 2, true), r.disk.Sync()); err != nil {
			t.Fatal(err)
		}
		if _, err := r.disk.WriteAt([]byte("ab"), 9); err == nil {
			t.Error("a write beyond the end of the disk")
		}
		r.reads("bcX4567\x00")
		r.begin(r.newRequest(2))
		r.reads("12345678")
		if err := r.Drop(); err != nil {
			t.Fatal(err)
		}
		if r.write(1, "Y"); string(r.own.b) != "0Y23456789" {
			t.Errorf("the disk holds %q", r.own.b)
		}
	})
}

func TestARunReadsADiskOnlyOnceThatHoldsItsEpoch(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.begin(r.newRequest(1))
		r.settled = make(chan struct{})
		o := r.newRequest(2)
		o.Writes = []checkpoint.DiskWrite{{Disk: 1}}
		r.begin(o)
		r.begin(r.newRequest(3)) // it writes nothing, and the store is still behind
		go func() {
			time.Sleep(time.Second)
			r.own.b[1] = 'Z'
			close(r.settled)
		}()
		r.reads("Z2345678")
	})
}

func TestAFailoverGetsAllThatTheRunHasDone(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.begin(r.newRequest(1))
		r.Deliver(frames(11, "a"))
		r.write(2, "w")
		r.unread = []vmm.Frame{{Data: []byte("b")}}
		r.want("run 1 sends a from 10")
		halted := r.cfg.Clock()
		r.Halt(1)
		r.want("halt")
		time.Sleep(time.Second)
		r.Deliver(frames(11, "c"))
		m, err := r.Merge(1)
		r.want("merge, unbranch")
		want := Result{State: []byte("halted"), At: halted, Sent: frames(10, "a"), Unread: frames(11, "b", "c")}
		if err != nil || fmt.Sprint(m) != fmt.Sprint(want) {
			t.Errorf("%v, %v; want %v", m, err, want)
		}
		if got, want := r.Writes(1), []checkpoint.DiskWrite{{Disk: 1, Offset: 2, Data: []byte("w")}}; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("it has written %v; want %v", got, want)
		}
		if _, err := r.Merge(1); err == nil {
			t.Error("a run is taken twice")
		}
	})
}

func TestARunThatTakesTooMuchIsHalted(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.begin(r.newRequest(1))
		for range 4 {
			r.write(0, "a")
		}
		synctest.Wait()
		slices.Sort(r.story)
		r.want("halt, run 1 ends, failed: false")
		if _, err := r.Merge(1); err != nil || len(r.Writes(1)) != 4 {
			t.Errorf("a failover gets %d writes, %v", len(r.Writes(1)), err)
		}
	})
}

func TestARunThatCantBeginIsNotTakenOver(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.refuses = errors.New("no")
		r.Begin(r.newRequest(1))
		synctest.Wait()
		slices.Sort(r.story)
		r.want("branch, load 10, rewind [], run 1 ends, failed: true, unbranch")
		if _, err := r.Merge(1); err == nil {
			t.Error("a failover continues from it")
		}
	})
}

func TestOutputIsSentInMessagesThatFit(t *testing.T) {
	var w outputBuffer
	const all = 10 * resendFrames
	for i := range all {
		w.frames, w.bytes = append(w.frames, checkpoint.Frame{Epoch: raftstate.Epoch(i), Data: bytes.Repeat([]byte{1}, 1500)}), w.bytes+1500
	}
	sentFrames := 0
	for next := w.next(); len(next) > 0; next = w.next() {
		if int(next[0].Epoch) != sentFrames || 1500*len(next) > checkpoint.MaxReceivedBytes {
			t.Fatalf("after %d frames come %d from number %d on", sentFrames, len(next), next[0].Epoch)
		}
		sentFrames += len(next)
	}
	if last := w.last(); sentFrames != all || w.bytes != 0 || len(last) != resendFrames || last[resendFrames-1].Epoch != all-1 || len(w.frames) > 2*resendFrames {
		t.Errorf("%d frames were sent, %d are kept", sentFrames, len(w.frames))
	}
}
