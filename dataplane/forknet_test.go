package dataplane

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/platform"
)

func TestAForkReachesItsNeighbourUnderAnyAddress(t *testing.T) {
	frame := func(to []byte) []byte {
		return slices.Concat(make([]byte, platform.FrameHeaderBytes), to, []byte("the rest"))
	}
	router, all := []byte{0, 0x1b, 0x21, 1, 2, 3}, bytes.Repeat([]byte{0xff}, 6)
	if got := readdressToTap(frame(router)); !bytes.Equal(got, frame(neighbourMAC)) {
		t.Errorf("a frame for the real router: %x", got)
	}
	for _, same := range [][]byte{frame(all), frame(router)[:platform.FrameHeaderBytes+3], nil} {
		if got := readdressToTap(slices.Clone(same)); !bytes.Equal(got, same) {
			t.Errorf("%x becomes %x", same, got)
		}
	}
}
