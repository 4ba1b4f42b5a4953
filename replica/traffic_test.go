package replica

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/fork"
)

// follow has a fork follow the guest's traffic from the next epoch on. Nothing is read until open is called.
func (r *forkRig) follow() (open func() func() (fork.TrafficRecord, error)) {
	expectApplied(r)
	here, there := net.Pipe()
	o := fork.NewOrigin(r.t.Context(), there, io.NewSectionReader(r.memory, 0, int64(r.memory.Size())), r.store, 64<<20)
	o.Follow()
	r.side.Fork(o)
	var served sync.WaitGroup
	served.Go(func() { _ = o.Serve() })
	r.t.Cleanup(func() {
		here.Close()
		served.Wait()
	})
	r.speaks([]byte("sent before the fork"))
	return func() func() (fork.TrafficRecord, error) {
		f, err := fork.Open(here, 0)
		if err != nil {
			r.t.Fatal(err)
		}
		return f.TrafficRecords()
	}
}

// speaks has the replica acknowledge an epoch with frames.
func (r *forkRig) speaks(frames ...[]byte) {
	r.epoch++
	if _, err := r.fakePrimary.enc.Encode(r.fakePrimary.w, &checkpoint.Epoch{Number: r.epoch, Term: 2, State: []byte("state"), Frames: framesOf(r.epoch, frames)}); err != nil {
		r.t.Fatal(err)
	}
	r.fakePrimary.acked(r.epoch)
}

// receives forwards frames that the guest gets epochsLater epochs after the acknowledged one.
func (r *forkRig) receives(epochsLater raftstate.Epoch, frames ...[]byte) {
	if err := r.fakePrimary.w.Write(&checkpoint.Received{Frames: framesOf(r.epoch+epochsLater, frames)}); err != nil {
		r.t.Fatal(err)
	}
}

func framesOf(e raftstate.Epoch, data [][]byte) (frames []checkpoint.Frame) {
	for _, d := range data {
		frames = append(frames, checkpoint.Frame{Epoch: e, NIC: 1, Data: d})
	}
	return frames
}

func TestAForkGetsTheTrafficSinceItsPointInTime(t *testing.T) {
	r := newForkRig(t, 1)
	large := bytes.Repeat([]byte("0123456789"), 6500)
	r.receives(1, []byte("received before the fork"))
	r.receives(2, []byte("ahead of its epoch"))
	next := r.follow()()
	r.receives(1, []byte("request"), large)
	r.speaks([]byte("answer"))
	r.speaks()
	last := fork.TrafficRecord{}
	for _, want := range []fork.TrafficRecord{
		{FrameKind: fork.Received, Data: []byte("ahead of its epoch")}, {FrameKind: fork.Received, Data: []byte("request")}, {FrameKind: fork.Received, Data: large},
		{FrameKind: fork.Sent, Data: []byte("answer")}, {FrameKind: fork.EpochEnd}, {FrameKind: fork.EpochEnd},
	} {
		p, err := next()
		if err != nil || p.FrameKind != want.FrameKind || !bytes.Equal(p.Data, want.Data) || p.At < last.At || (p.NIC == 1) != (p.FrameKind != fork.EpochEnd) {
			t.Fatalf("direction %d, NIC %d at %v, %.30q, %v; want direction %d, %.30q", p.FrameKind, p.NIC, p.At, p.Data, err, want.FrameKind, want.Data)
		}
		last = p
	}
	if last.At == 0 {
		t.Error("no time has passed")
	}
	r.takesOver()
	if _, err := next(); err == nil || err.Error() != errFailingOver.Error() {
		t.Errorf("after a failover: %v", err)
	}
}

// The replica goes on while its fork reads nothing. The fork gets the frames up to the first one that may be missing, and then the reason.
func TestMissingFramesAreReportedAsSuch(t *testing.T) {
	frame := make([]byte, 64<<10)
	many := func(bytes int) [][]byte { return slices.Repeat([][]byte{frame}, bytes/len(frame)) }
	fullMessage := func(r *forkRig) { r.receives(1, many(checkpoint.MaxReceivedBytes)...) }
	for name, c := range map[string]struct {
		before, after func(*forkRig)
		frames        int
		why           string
	}{
		"the primary had no space":                    {nil, fullMessage, 16, errFramesMissing.Error()},
		"the primary had no space before the request": {fullMessage, nil, 0, errFramesMissing.Error()},
		"the replica had no space before the request": {func(r *forkRig) {
			for range resendBytes>>19 + 1 {
				r.receives(2, many(1<<19)...)
			}
		}, nil, 0, errFramesMissing.Error()},
		"the fork is too slow": {nil, func(r *forkRig) {
			for range fork.TrafficBytes>>20 + 1 {
				r.speaks(many(1 << 20)...)
			}
		}, fork.TrafficBytes/len(frame) - 1, "has not kept up"},
		"the stream is resumed": {nil, func(r *forkRig) {
			r.receives(1, frame)
			r.speaks()
			expectApplied(r)
			r.fakePrimary = r.dial(checkpoint.Hello{Term: 2, Resume: true})
		}, 1, errFramesMissing.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			r := newForkRig(t, 1)
			if c.before != nil {
				c.before(r)
			}
			open := r.follow()
			if c.after != nil {
				c.after(r)
			}
			r.speaks([]byte("too late"))
			frames, next := 0, open()
			p, err := next()
			for ; err == nil && string(p.Data) != "too late"; p, err = next() {
				frames += len(p.Data) / len(frame)
			}
			if frames != c.frames || !strings.Contains(fmt.Sprint(err), c.why) {
				t.Errorf("%d frames, then %v", frames, err)
			}
		})
	}
}
