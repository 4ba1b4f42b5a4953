package replica

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
)

// heldDisks take whole epochs when the test lets them; nil: at once.
type heldDisks struct {
	Disks
	reserve, commit chan struct{}
}

func (d *heldDisks) Reserve(writes []checkpoint.DiskWrite, syncing bool) (store.Reservation, error) {
	if d.reserve != nil && !syncing {
		<-d.reserve
	}
	return d.Disks.Reserve(writes, syncing)
}

func (d *heldDisks) Commit(r store.Reservation, t raftstate.Term, e raftstate.Epoch, syncing bool) {
	if d.commit != nil && !syncing {
		<-d.commit
	}
	d.Disks.Commit(r, t, e, syncing)
}

// hold has a call of heldDisks wait until release is called.
func hold(call *chan struct{}) (release func()) {
	gate := make(chan struct{})
	*call = gate
	return sync.OnceFunc(func() { close(gate) })
}

// protect makes the Side the replica of a1, as of epoch 1, which has been applied. It is called in a synctest bubble.
func (r *rig) protect() *fakePrimary {
	r.t.Helper()
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(1, 1, 0, nil)
	p.acked(1)
	synctest.Wait()
	r.applied(2, raftstate.Protected, a1, b2, 1)
	return p
}

// protectedWithHeldDisks is a replica whose disks wait where the test wants them to.
func protectedWithHeldDisks(t *testing.T) (*rig, *fakePrimary, *heldDisks) {
	t.Helper()
	d := &heldDisks{}
	r := newRig(t, func(c *Config) { d.Disks, c.Disks = c.Disks, d })
	return r, r.protect(), d
}

// holds checks that the guest continues from an epoch with everything that belongs to it.
func (r *rig) holds(p *fakePrimary, i *Image, e raftstate.Epoch, written string) {
	r.t.Helper()
	if i.Epoch != e || string(r.ram) != string(p.ram) {
		r.t.Errorf("it goes on from epoch %d, want %d with its memory", i.Epoch, e)
	}
	if err := r.store.Flush(); err != nil {
		r.t.Fatal(err)
	}
	got := make([]byte, len(written))
	if _, err := r.store.Disks()[0].ReadAt(got, int64(e)*512); err != nil || string(got) != written {
		r.t.Errorf("the disk has %q, %v, want %q", got, err, written)
	}
}

// breakableConn is a connection over which nothing gets to the primary any more, once it is broken.
type breakableConn struct {
	net.Conn
	broken atomic.Bool
}

func (c *breakableConn) Write(p []byte) (int, error) {
	if c.broken.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

// It is unknown whether an interrupted acknowledgement has arrived: the primary may have released the epoch's output.
// So a replica that has begun to acknowledge holds the epoch, and a failover continues from it.
func TestAnAcknowledgementThatBreaksOffCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := &breakableConn{}
		r.over = func(conn net.Conn) net.Conn { c.Conn = conn; return c }
		p := r.protect()
		c.broken.Store(true)
		p.send(2, 2, 0, nil)
		if ask := await(t, r.h.proposals, "proposal"); ask.Kind != raftstate.Promote || ask.Epoch != 2 {
			t.Fatalf("%+v", ask)
		}
		r.applied(3, raftstate.Solo, b2, raftstate.ProcessID{}, 2)
		r.holds(p, await(t, r.h.activated, "activation"), 2, "write 2")
	})
}

// An epoch is acknowledged once the journal has space for its disk writes: afterwards nothing may keep it from the
// disk.
func TestAnAcknowledgedEpochHasSpaceInTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p, d := protectedWithHeldDisks(t)
		releaseReserve := hold(&d.reserve)
		defer releaseReserve()
		p.send(2, 2, 0, nil)
		synctest.Wait()
		for len(p.messages) > 0 {
			if a, ok := (<-p.messages).(*checkpoint.Ack); ok {
				t.Fatalf("epoch %d is acknowledged, and the journal is full", a.Epoch)
			}
		}
		releaseReserve()
		p.acked(2)
	})
}

// An acknowledged epoch is still being applied when Raft gives the guest to this process. The guest runs once it is there.
func TestAFailoverWaitsForTheLastEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p, d := protectedWithHeldDisks(t)
		goOn := hold(&d.commit)
		defer goOn()
		p.send(2, 2, 0, nil)
		p.acked(2)
		r.side.Step(replicafsm.Silent{})
		r.applied(3, raftstate.Solo, b2, raftstate.ProcessID{}, 2)
		synctest.Wait()
		if len(r.h.activated) > 0 {
			t.Fatal("the guest runs, and its disk lacks writes")
		}
		goOn()
		r.holds(p, await(t, r.h.activated, "activation"), 2, "write 2")
	})
}

// A primary calls again while the end of its last stream is still being applied. The new stream waits for that, whether it goes on or
// begins anew: the disks would be given later writes before earlier ones.
func TestANewStreamWaitsForTheLastEpoch(t *testing.T) {
	for what, resume := range map[string]bool{"it goes on": true, "it begins anew": false} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, p, d := protectedWithHeldDisks(t)
				goOn := hold(&d.commit)
				defer goOn()
				p.send(2, 2, 0, nil)
				p.acked(2)
				term := raftstate.Term(2)
				if !resume {
					term = 3
					r.applied(term, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
				}
				answered := make(chan *checkpoint.Welcome, 1)
				go func() { answered <- r.dial(checkpoint.Hello{Term: term, Resume: resume}).welcome }()
				synctest.Wait()
				if len(answered) > 0 {
					t.Fatal("it is welcome, and an epoch of the last stream is still being applied")
				}
				if m, err := diskstate.Read(r.disk); err != nil || m.State == diskstate.Inconsistent {
					t.Errorf("the disk is being overwritten: %+v, %v", m, err)
				}
				goOn()
				if w := <-answered; w.Refused != "" || resume && w.LastEpoch != 2 {
					t.Errorf("%+v", w)
				}
			})
		})
	}
}

// This host was the primary, and now another one is, whose disk has a later marker. The local copy itself records that
// it is outdated.
func TestADiskThatIsNotCurrentAnyMoreRecordsIt(t *testing.T) {
	r := newRig(t)
	if err := r.store.WriteMarker(2, 7); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		marked raftstate.Term // of the current disk
		want   diskstate.State
	}{{1, diskstate.Current}, {3, diskstate.Outdated}} { // a has not written its marker yet; then it has
		r.side.Step(replicafsm.Applied{Assignment: raftstate.Assignment{Guest: "g", Term: 3, Mode: raftstate.Solo, Primary: a1, CurrentDisk: raftstate.DiskCopy{Host: "a", Term: c.marked}}})
		r.settle()
		if m, err := diskstate.Read(r.disk); err != nil || m.State != c.want {
			t.Errorf("a's disk bears a marker of term %d, this one of term 2: it is marked %+v, %v", c.marked, m, err)
		}
	}
}
