package outbox

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestLeftIsTheNewestEpochOfWhichAnythingWasLetOut(t *testing.T) {
	o := New(1 << 10)
	put := func() { o.Put(Item{Data: []byte("x")}) }
	for i, step := range []struct {
		do   func()
		want raftstate.Epoch
	}{
		{func() { put(); o.Seal(1) }, 0},
		{func() { o.Release(1) }, 1},
		{func() { o.Seal(2); o.Release(2) }, 1}, // it had no output
		{func() { o.Open() }, 1},
		{put, 3}, // of the running epoch
		{func() { o.Seal(3); o.Hold(); put(); o.Seal(4); put() }, 3},
		{func() { o.Open() }, 5},
		{func() { o.Hold(); o.Seal(5); put(); o.Seal(6); o.Drop() }, 5},
	} {
		if step.do(); o.Released() != step.want {
			t.Fatalf("step %d: %d, want %d", i, o.Released(), step.want)
		}
	}
}
