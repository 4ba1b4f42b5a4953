package sim

import (
	"encoding/binary"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/outbox"
)

// outlet is the product's outbox with a guest's events in it. A frame holds the place of its event in a list.
type outlet struct {
	*outbox.Outbox
	events []*event
}

func newOutlet() outlet { return outlet{Outbox: outbox.New(1 << 20)} }

// put takes an event of the running epoch; true: it is seen outside now.
func (o *outlet) put(e *event) (now bool) {
	var place [4]byte
	binary.LittleEndian.PutUint32(place[:], uint32(len(o.events)))
	o.events = append(o.events, e)
	return o.Put(outbox.Item{Data: place[:]})
}

func (o *outlet) event(frame []byte) *event { return o.events[binary.LittleEndian.Uint32(frame)] }

// seal ends the running epoch and returns what it held, for the replica.
func (o *outlet) seal(n raftstate.Epoch) []*event {
	frames := o.Seal(n)
	if len(frames) == 0 {
		return nil
	}
	events := make([]*event, len(frames))
	for i, f := range frames {
		events[i] = o.event(f.Data)
	}
	return events
}

// next returns the next event that may be seen outside, if there is one.
func (o *outlet) next() *event {
	items := o.Next(1)
	if items == nil {
		return nil
	}
	e := o.event(items[0].Data)
	o.Done()
	return e
}
