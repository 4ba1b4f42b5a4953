package lockstep

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
)

// Epochs land in order, and what they were captured into is used for the next ones.
func TestFlight(t *testing.T) {
	var f inFlight
	var all []*vmm.Capture
	for n := raftstate.Epoch(4); n <= 6; n++ {
		c := f.capture()
		all = append(all, c)
		f.add(&epoch{Epoch: checkpoint.Epoch{Number: n}, capture: c})
	}
	if f.find(5).Number != 5 || f.find(3) != nil || f.find(7) != nil {
		t.Error("an epoch is not found, or one that is not there")
	}
	if f.after(0).Number != 4 || f.after(4).Number != 5 || f.after(6) != nil {
		t.Error("another epoch is sent next")
	}
	if f.missing(5) != 2 {
		t.Errorf("memory for %d epochs is missing, with 3 of 5 in flight", f.missing(5))
	}
	f.removeThrough(5)
	if len(f.epochs) != 1 || f.epochs[0].Number != 6 || f.missing(5) != 2 {
		t.Errorf("%d epochs are left, memory for %d is missing", len(f.epochs), f.missing(5))
	}
	if c := f.capture(); !slices.Contains(all[:2], c) {
		t.Error("the memory of an epoch that has landed is not used again")
	}
	f.drop()
	if f.find(6) != nil || len(f.free) != 2 {
		t.Error("a dropped epoch is still there, or its memory is not")
	}
}

func TestIncomingHasALimit(t *testing.T) {
	var in incomingFrames
	frame := make([]byte, 1000)
	frame[0] = 1
	n := 0
	for in.add(checkpoint.Frame{Data: frame}) {
		n++
	}
	if n != maxIncomingBytes/len(frame) {
		t.Errorf("%d frames of %d bytes are kept", n, len(frame))
	}
	frame[0] = 2 // its owner uses it again
	if frames := in.take(); len(frames) != n || frames[0].Data[0] != 1 {
		t.Errorf("%d frames are forwarded, the first begins with %d", len(frames), frames[0].Data[0])
	}
	if len(in.take()) != 0 || !in.add(checkpoint.Frame{Data: frame}) {
		t.Error("there is no space after all were taken")
	}
	if in.add(checkpoint.Frame{Data: make([]byte, checkpoint.MaxFrameBytes+1)}) {
		t.Error("a frame is kept that can't be forwarded")
	}
}

// Small memory would have to grow in a pause, while large memory lies idle.
func TestEpochsGetTheLargestMemory(t *testing.T) {
	var f inFlight
	large := vmm.NewCapture(8)
	f.recycle(large)
	f.recycle(vmm.NewCapture(2))
	if f.capture() != large {
		t.Error("the epoch gets the small one")
	}
}
