package sim

import "github.com/pollux-ha/pollux/cluster/raftstate"

// digest stands for that of a stream's chain up to an epoch.
type digest uint64

func (d digest) chain(n raftstate.Epoch, e *event) digest {
	h := uint64(d)*0x9e3779b97f4a7c15 + uint64(n)
	h ^= h >> 29
	h = (h + uint64(e.number())) * 0xbf58476d1ce4e5b9
	return digest(h ^ h>>32)
}

// What travels on a stream.
type (
	hello struct {
		term             raftstate.Term
		primary, replica raftstate.ProcessID
		resume           bool
	}
	welcome struct {
		refused string
		last    raftstate.Epoch
		sum     digest
		lacking bool
	}
	sent struct { // an epoch
		number         raftstate.Epoch
		term           raftstate.Term
		syncing, final bool
		before, sum    digest
		base, state    *event // it brings what happened between; whole: it completes a copy of everything
		whole, run     bool
		memory         memoryMode
		frames         []*event
		pages, deltas  pageSet // deltas: differences to what was sent before
		holds          [pages]*event
	}
	ack struct {
		epoch raftstate.Epoch
		sum   digest
	}
	beat       struct{ term raftstate.Term }
	higherTerm struct{ term raftstate.Term }
	goodbye    struct{}
)
