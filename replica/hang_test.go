package replica

import (
	"errors"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// hangingRig is a replica whose disks stop answering. It must end all the same before they answer again, when the test
// is over.
func hangingRig(t *testing.T) (r *rig, hang func(kinds ...shim.Kind)) {
	sys, dir := shim.Mount(t)
	opened := make(chan struct{})
	answer := sync.OnceFunc(func() { close(opened) })
	t.Cleanup(answer) // for a test that has failed
	r = newRigIn(t, dir, 3*time.Second)
	return r, func(kinds ...shim.Kind) {
		sys.Break(func(c shim.Call) syscall.Errno {
			for _, k := range kinds {
				if c.Kind == k {
					<-opened
				}
			}
			return 0
		})
	}
}

// gone waits for the end of a replica process whose disk does not respond: the primary learns of it at once.
func (r *rig) gone(p *fakePrimary) {
	r.t.Helper()
	await(r.t, r.store.Failed(), "failure")
	if err := r.store.Err(); !errors.Is(err, store.ErrHung) {
		r.t.Fatalf("the store reports: %v", err)
	}
	r.side.Step(replicafsm.Failed{Err: r.store.Err().Error()}) // as the process does
	ended := make(chan struct{})
	go func() {
		for range p.messages {
		}
		close(ended)
	}()
	await(r.t, ended, "end of the stream")
	if how := await(r.t, r.h.ended, "end"); how != replicafsm.EndFailed {
		r.t.Errorf("ended %v", how)
	}
	closed := make(chan struct{})
	go func() {
		r.side.Close()
		if err := r.store.Close(); !errors.Is(err, store.ErrHung) {
			r.t.Errorf("closed: %v", err)
		}
		close(closed)
	}()
	await(r.t, closed, "end of the process")
}

// A replica whose journal hangs accepts what it has space for, and then exits; it does not leave its primary waiting.
func TestReplicaWithAHangingDisk(t *testing.T) {
	r, hang := hangingRig(t)
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(1, 1, 0, nil)
	p.acked(1)
	r.applied(2, raftstate.Protected, a1, b2, 1)
	hang(shim.Write)
	go func() {
		data := make([]byte, 100_000)
		for e := raftstate.Epoch(2); e < 100; e++ { // far more than the journal holds; the stream breaks on the way
			ep := &checkpoint.Epoch{Number: e, Term: 2, State: []byte("state"), Writes: []checkpoint.DiskWrite{{Data: data}}}
			if _, err := p.enc.Encode(p.w, ep); err != nil {
				return
			}
		}
	}()
	p.acked(2) // memory and a place in the journal are enough for that
	r.gone(p)
}

// Two operations that hang at the same time are no less noticed than one: what is compared and what is written.
func TestReplicaHangsDuringInitialSync(t *testing.T) {
	r, hang := hangingRig(t)
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	if _, err := r.store.Disks()[0].WriteAt([]byte{1}, 0); err != nil { // no hole
		t.Fatal(err)
	}
	const read = 0
	hang(read)
	p := r.dial(checkpoint.Hello{Term: 1})
	hang(read, shim.Write)
	p.send(1, 1, checkpoint.FlagSyncing, nil)
	r.gone(p)
}
