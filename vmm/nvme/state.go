package nvme

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// state is what the guest sees, and a checkpoint holds.
type state struct {
	config, status, masked, adminSizes uint32
	adminSQ, adminCQ                   uint64
	features                           [len(featureBits)]uint32

	blocks                uint64 // the disk size that the guest can see
	grown, growthReported bool   // since the driver read the changed namespace log; and whether it got the event

	sq            []submissions // by ID; the first is the admin queue
	cq            []completions
	eventRequests []uint16           // command IDs of outstanding Asynchronous Event Requests
	inflight      []*inflightCommand // in the order in which they were fetched

	shutdownFlush bool // in progress on this host
}

// newState returns the state of a disabled controller.
func newState(queues int, blocks uint64) state {
	s := state{blocks: blocks, sq: make([]submissions, queues), cq: make([]completions, queues)}
	s.features[featureCache], s.features[featureTemperature] = 1, warningTemperature
	return s
}

// StateID implements platform.Stateful.
func (c *Controller) StateID() string { return fmt.Sprintf("nvme%d", c.disk.Index) }

// StateVersion implements platform.Stateful.
func (c *Controller) StateVersion() uint16 { return 1 }

// SaveState implements platform.Stateful.
func (c *Controller) SaveState(b []byte) []byte {
	b = c.fn.Save(b)
	for _, v := range [...]uint32{c.config, c.status, c.masked, c.adminSizes} {
		b = le.AppendUint32(b, v)
	}
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, c.adminSQ), c.adminCQ), c.blocks)
	for _, v := range c.features {
		b = le.AppendUint32(b, v)
	}
	b = codec.AppendBool(codec.AppendBool(b, c.grown), c.growthReported)
	for i := range c.sq {
		sq, cq := &c.sq[i], &c.cq[i]
		b = le.AppendUint16(sq.save(b), sq.cq)
		b = codec.AppendBool(codec.AppendBool(le.AppendUint16(cq.save(b), cq.vector), cq.phase), cq.interrupts)
	}
	b = append(b, byte(len(c.eventRequests)))
	for _, id := range c.eventRequests {
		b = le.AppendUint16(b, id)
	}
	b = le.AppendUint16(b, uint16(len(c.inflight)))
	for _, f := range c.inflight {
		b = append(le.AppendUint16(b, f.sq), f.command[:]...)
	}
	return b
}

func (q ring) save(b []byte) []byte {
	return le.AppendUint16(le.AppendUint16(le.AppendUint16(le.AppendUint64(b, q.base), q.size), q.head), q.tail)
}

// RestoreState implements platform.Stateful. It suspends an active controller.
func (c *Controller) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	function, s := c.fn.Load(r), newState(len(c.sq), 0)
	s.config, s.status, s.masked, s.adminSizes = r.U32(), r.U32(), r.U32(), r.U32()
	s.adminSQ, s.adminCQ, s.blocks = r.U64(), r.U64(), r.U64()
	if s.config&^configWritable != 0 || s.status&^(statusReady|statusFatal|shutdownMask) != 0 || s.adminSizes&^sizesWritable != 0 ||
		s.status&statusReady != 0 && s.config&configEnable == 0 {
		r.Failf("configuration %#x, status %#x, admin queues %#x", s.config, s.status, s.adminSizes)
	}
	// The guest may not know yet that its disk has grown. Activate notifies it.
	if has := c.fileBlocks(); s.blocks > has {
		r.Failf("disk of %d blocks, this one has %d", s.blocks, has)
	}
	for i := range s.features {
		if s.features[i] = r.U32(); s.features[i]&^featureBits[i] != 0 {
			r.Failf("feature %d is %#x", i, s.features[i])
		}
	}
	s.grown, s.growthReported = r.Bool(), r.Bool()
	c.loadQueues(r, &s)
	s.loadCommands(r)
	if err := r.Done(); err != nil {
		return err
	}
	c.Suspend()
	c.state = s
	function()
	return nil
}

func (c *Controller) loadQueues(r *codec.Reader, s *state) {
	ready := s.status&statusReady != 0
	load := func(id int, entry uint64) ring {
		q, limit := ring{r.U64(), r.U16(), r.U16(), r.U16()}, uint16(queueEntries)
		if id == 0 {
			limit = adminEntries
		}
		if none := (q == ring{}); none && ready && id == 0 || !none && (!ready || !q.fits(c.p.RAM(), entry) || q.size > limit || max(q.head, q.tail) >= q.size) {
			r.Failf("queue %d: %+v", id, q)
		}
		return q
	}
	for i := range s.sq {
		s.sq[i] = submissions{ring: load(i, commandSize), cq: r.U16()}
		s.cq[i] = completions{ring: load(i, completionSize), vector: r.U16(), phase: r.Bool(), interrupts: r.Bool()}
	}
	for i, q := range s.sq {
		if forIO := i > 0 && q.size != 0; forIO != (q.cq != 0) || forIO && (int(q.cq) >= len(s.cq) || s.cq[q.cq].size == 0) {
			r.Failf("submission queue %d has completion queue %d", i, q.cq)
		}
	}
}

func (s *state) loadCommands(r *codec.Reader) {
	listeners := r.U8()
	if listeners > maxEventRequests {
		r.Failf("%d requests for events", listeners)
	}
	for range listeners {
		s.eventRequests = append(s.eventRequests, r.U16())
	}
	for range r.U16() {
		f := &inflightCommand{sq: r.U16()}
		if r.ReadInto(f.command[:]); r.Err() != nil {
			return
		}
		if f.sq == 0 || int(f.sq) >= len(s.sq) || s.sq[f.sq].size == 0 || !s.cq[s.sq[f.sq].cq].hasSpace() {
			r.Failf("a command of queue %d in flight", f.sq)
			return
		}
		s.cq[s.sq[f.sq].cq].reserved++
		s.inflight = append(s.inflight, f)
	}
}
