package vmm

import (
	"math"
	"testing"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/memory"
)

func TestAFrameInMemory(t *testing.T) {
	ram, err := memory.New(memory.MinSize)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	for at, text := range map[uint64]string{0x1ffc: "aaaabbbb....ccccdddd", 0x5000: "eeeeffffgggghhhh", memory.MinSize - 16: "iiiijjjjkkkkllll"} {
		if err := ram.Write(at, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		at     uint64
		stride int
		want   string
	}{
		{0x1ffc, 12, "aaaabbbbccccdddd"}, {0x5000, 8, "eeeeffffgggghhhh"}, {memory.MinSize - 16, 8, "iiiijjjjkkkkllll"},
		{memory.MinSize - 15, 8, ""}, {memory.LowLimit, 8, ""}, {math.MaxUint64 - 3, 8, ""},
	} {
		var f display.Frame
		err := readFrame(ram, firmware.Mode{Address: c.at, Width: 2, Height: 2, Stride: c.stride}, &f)
		if err != nil || string(f.Pixels) != c.want || 4*f.Width*f.Height != len(c.want) {
			t.Errorf("at %#x: %+v, %v", c.at, f, err)
		}
	}
}
