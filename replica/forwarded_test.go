package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Every frame that was forwarded since the returned time is listed, and no frame that the guest will not get.
func TestForwarded(t *testing.T) {
	ethernet := func(n, size int) []byte { return append(fmt.Append(make([]byte, 14), n), make([]byte, size)...) }
	i := &Image{Epoch: 1, Arrived: time.Second}
	add := func(n, size int, epoch raftstate.Epoch, at time.Duration) {
		f := checkpoint.Frame{Epoch: epoch, Data: append(make([]byte, platform.FrameHeaderBytes), ethernet(n, size)...)}
		i.addReceived([]checkpoint.Frame{f}, at)
	}
	add(0, 10, 1, i.Arrived-forwardingDelay-1)
	add(1, 10, 1, i.Arrived)
	add(2, 10, 2, i.Arrived)
	add(3, resendBytes, 2, i.Arrived) // dropped
	want := []ipc.FrameID{ipc.IdentifyFrame(ethernet(1, 10)), ipc.IdentifyFrame(ethernet(2, 10))}
	earlier := []ipc.FrameID{ipc.IdentifyFrame(ethernet(0, 10))}
	if got := i.Forwarded(); got.Since != i.Arrived-forwardingDelay || !slices.Equal(got.Recent, want) || !slices.Equal(got.Earlier, earlier) {
		t.Errorf("got %+v, want %v after %v", got, want, earlier)
	}
	for n := range 2 * maxForwarded {
		add(n, 10, 1, i.Arrived+time.Duration(n))
	}
	if got := i.Forwarded(); got.Since != i.Arrived+maxForwarded || len(got.Recent) != maxForwarded {
		t.Errorf("%d frames since %v", len(got.Recent), got.Since)
	}
}
