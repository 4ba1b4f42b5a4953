package replica

import (
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The primary learns first that a disk is larger, and uses the new space at once. The stream continues when the replica
// has learned it too.
func TestThePrimarysDiskGrowsFirst(t *testing.T) {
	for name, use := range map[string]func(*fakePrimary) error{
		"a write": func(p *fakePrimary) error {
			p.send(1, 1, 0, func(e *checkpoint.Epoch) {
				e.Writes = []checkpoint.DiskWrite{{Offset: diskBytes, Data: []byte("new room")}}
			})
			return nil
		},
		"the scrub": func(p *fakePrimary) error {
			p.send(1, 1, 0, func(*checkpoint.Epoch) {})
			return p.w.Write(&checkpoint.BlockSums{Epoch: 1, Ranges: []checkpoint.BlockSum{{BlockRange: checkpoint.BlockRange{Offset: diskBytes, Bytes: 4096}, Zero: true}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			grown := make(chan struct{})
			r := newRig(t, func(c *Config) { c.Grown = grown })
			r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
			p := r.dial(checkpoint.Hello{Term: 1})
			if err := use(p); err != nil {
				t.Fatal(err)
			}
			for waits := false; !waits; {
				select {
				case grown <- struct{}{}: // too early: it checks, and keeps waiting
					waits = true
				case _, open := <-p.messages:
					if !open {
						t.Fatal("the stream has ended")
					}
				}
			}
			if _, err := r.store.Grow([]uint64{2 * diskBytes}); err != nil {
				t.Fatal(err)
			}
			close(grown)
			p.send(2, 1, 0, func(*checkpoint.Epoch) {})
			for expect[*checkpoint.Ack](p).Epoch < 2 {
			}
		})
	}
}

func TestAWriteBehindADiskThatDoesNotGrow(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.Grown = make(chan struct{}) })
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(1, 1, 0, func(e *checkpoint.Epoch) {
		e.Writes = []checkpoint.DiskWrite{{Offset: diskBytes, Data: []byte("no room")}}
	})
	for m := range p.messages { // the stream ends
		if _, acked := m.(*checkpoint.Ack); acked {
			t.Error("it is acknowledged")
		}
	}
}
