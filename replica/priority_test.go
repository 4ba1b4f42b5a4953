package replica

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// neighbours simulates the other guests of a host, and counts how often they are sampled.
type neighbours struct{ samples atomic.Int64 }

func (n *neighbours) Waited() time.Duration {
	n.samples.Add(1)
	return 0
}

// During an image's initial sync the other guests of its host have priority. They don't once output waits, nor in a
// small epoch: the next one may hold output.
func TestOthersComeFirstWhileNoOutputWaits(t *testing.T) {
	var others neighbours
	var now atomic.Int64
	r := newRig(t, func(c *Config) {
		c.Priority = &others
		c.Clock = func() time.Duration { return time.Duration(now.Add(int64(time.Millisecond))) } // each piece of work takes long
	})
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(1, 1, checkpoint.FlagSyncing, func(ep *checkpoint.Epoch) {
		ep.Pages, ep.Data = nil, p.ram
		for page := range uint32(pages) {
			ep.Pages = append(ep.Pages, page)
			ep.Background = append(ep.Background, checkpoint.Page{Index: page, Data: p.ram.Page(int(page))})
		}
	})
	p.acked(1)
	p.send(2, 1, checkpoint.FlagSyncing, nil)
	p.acked(2) // all of epoch 1 is over
	samples := others.samples.Load()
	if samples < 4 { // while it is read, and applied
		t.Errorf("during the initial sync it has checked %d times whether others need the CPUs", samples)
	}
	for e := raftstate.Epoch(3); e < 10; e++ {
		p.send(e, 1, 0, nil)
		p.acked(e)
	}
	if more := others.samples.Load() - samples; more > 0 {
		t.Errorf("while output may wait it has given way %d times", more)
	}
}
