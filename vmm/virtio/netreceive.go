package virtio

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Inject delivers a frame to the guest as if it had been received, and reports whether there were buffers for it. The
// frame may come from another host: one that is malformed, or uses an offload that the driver has not enabled, is
// dropped. The observer is not called. The caller holds the device lock.
func (n *Net) Inject(frame []byte) bool {
	pair, ok := n.pairFor(frame)
	if !ok || !n.running() {
		return false
	}
	ok, _, err := n.deliver(&n.queues[2*pair], frame)
	n.publish(2 * pair)
	if err != nil {
		n.needsReset()
		n.updatePolling()
	}
	return ok
}

// Replay empties the tap of a restored NIC, and queues frames that another host has received. Activation delivers them,
// followed by whatever has reached the tap since. The caller holds the device lock.
func (n *Net) Replay(frames [][]byte) {
	if n.active || n.status&statusDriverOK == 0 || n.configureTap() != nil { // the activation reports a broken tap
		return
	}
	n.drainTap()
	n.parking = true
	for _, f := range frames {
		if pair, ok := n.pairFor(f); ok {
			n.parkFrame(&n.pairs[pair], f, false)
		}
	}
}

// pairFor returns the queue pair for a frame that does not come from the tap. ok is false if the guest can't receive
// the frame.
func (n *Net) pairFor(frame []byte) (pair int, ok bool) {
	h, err := netio.CheckFrame(frame, 1)
	if err != nil || requiredFeatures(h, false)&^n.offloads != 0 {
		return 0, false
	}
	if pair = int(h.Buffers); pair >= n.activePairs || !n.queues[2*pair].enabled {
		pair = 0
	}
	return pair, n.queues[2*pair].enabled
}

// wantsFrames reports whether pair i's tap queue should be read.
func (n *Net) wantsFrames(i int) bool {
	if i >= n.activePairs || n.fed || n.failed || !n.queues[2*i].enabled {
		return false
	}
	if n.parking {
		return n.status&(statusDriverOK|statusNeedsReset) == statusDriverOK &&
			n.parkedFrames < netio.ParkedFrames && n.parkedBytes+platform.MaxFrameBytes <= netio.ParkedBytes
	}
	return n.running() && !n.pairs[i].starved && len(n.pairs[i].parked) == 0
}

// updatePolling polls the tap only while frames can be received. If the tap can't be polled, the link goes down.
func (n *Net) updatePolling() {
	for i := range n.pairs {
		if err := n.setPolling(i, n.wantsFrames(i)); err != nil {
			n.fail()
			return
		}
	}
}

func (n *Net) fail() {
	n.failed = true
	for i := range n.pairs {
		_ = n.setPolling(i, false) // the tap is unusable whether or not this succeeds
	}
	n.configChanged()
}

func (n *Net) setPolling(i int, on bool) (err error) {
	p := &n.pairs[i]
	switch {
	case on && p.poll == nil:
		if p.poll, err = n.p.Poll(p.fd, func() { n.receive(i) }); err != nil {
			p.poll = nil
			return fmt.Errorf("poll the tap of NIC %d: %w", n.index, err)
		}
	case !on && p.poll != nil:
		err = p.poll.Close()
		p.poll = nil
	}
	return err
}

// prepareReceived prepares a frame from the tap for the guest: it normalizes the header and sets the pair's number. It
// returns nil for frames of other VLANs, and for those that were in flight when the driver disabled an offload that
// they use.
func (n *Net) prepareReceived(i int, frame []byte) []byte {
	frame, h := n.Admit(i, frame)
	if frame == nil || requiredFeatures(h, false)&^n.offloads != 0 {
		return nil
	}
	h.FinishChecksum(frame)
	h.Put(frame)
	return frame
}

// drainStale drops frames that arrived before the guest could receive them.
func (n *Net) drainStale() {
	if n.active && !n.fed {
		n.drainTap()
	}
}

func (n *Net) drainTap() {
	for i := range n.activePairs {
		n.DrainTap(i)
	}
}

// receive runs on the I/O thread while the tap's queue has frames.
func (n *Net) receive(i int) {
	if n.parking {
		n.park(i)
		return
	}
	if !n.wantsFrames(i) {
		n.updatePolling()
		return
	}
	p, q := &n.pairs[i], &n.queues[2*i]
	var err error
	for range netio.ReceiveBatch {
		var hasSpace bool
		if hasSpace, err = n.hasBuffers(p, q, 0); err != nil || !hasSpace {
			break
		}
		frame, rerr := n.ReadTap(p.fd)
		if rerr != nil {
			n.fail()
			break
		}
		if frame == nil {
			break
		}
		if frame = n.prepareReceived(i, frame); frame == nil {
			continue
		}
		var ok, later bool
		if ok, later, err = n.deliver(q, frame); err != nil {
			break
		}
		if later {
			n.parkFrame(p, frame, false)
			break
		}
		if ok && n.onReceive != nil {
			n.onReceive(frame)
		}
	}
	n.publish(2 * i)
	if err != nil {
		n.needsReset()
	}
	n.deliverParked(i) // or arm the queue for a kick
	n.updatePolling()
}

// hasBuffers reports whether there are more than had receive buffers. If not, it arms the queue for a kick.
func (n *Net) hasBuffers(p *netPair, q *queue, had uint16) (bool, error) {
	free, err := q.available()
	if err != nil || free > had {
		return err == nil, err
	}
	more, err := q.armAfter(had)
	p.starved = err == nil && !more
	return more, err
}

// parkFrame queues a copy of frame for later delivery.
func (n *Net) parkFrame(p *netPair, frame []byte, observed bool) {
	p.parked = append(p.parked, parkedFrame{append([]byte(nil), frame...), observed})
	n.parkedFrames++
	n.parkedBytes += len(frame)
}

// park reads frames from the tap for a paused guest.
func (n *Net) park(i int) {
	p := &n.pairs[i]
	for range netio.ReceiveBatch {
		if !n.wantsFrames(i) {
			break
		}
		frame, err := n.ReadTap(p.fd)
		if err != nil {
			n.parking = false // activation will hit the same error
			break
		}
		if frame == nil {
			break
		}
		if frame = n.prepareReceived(i, frame); frame == nil {
			continue
		}
		n.parkFrame(p, frame, true)
		if n.onReceive != nil {
			n.onReceive(p.parked[len(p.parked)-1].data)
		}
	}
	for i := range n.pairs {
		if !n.wantsFrames(i) {
			_ = n.setPolling(i, false) // fails only if it was already removed
		}
	}
}

// deliverParked delivers as many parked frames as the guest has buffers for. The rest still precede everything in the
// tap.
func (n *Net) deliverParked(i int) {
	p, q := &n.pairs[i], &n.queues[2*i]
	if len(p.parked) == 0 || !n.running() || i >= n.activePairs {
		return
	}
	for had := uint16(0); len(p.parked) > 0; {
		hasSpace, err := n.hasBuffers(p, q, had)
		if err == nil && !hasSpace {
			break
		}
		f := p.parked[0]
		var ok, later bool
		if err == nil {
			ok, later, err = n.deliver(q, f.data)
		}
		if err == nil && later {
			had, err = q.available() // fewer than the frame needs
			if err == nil {
				continue
			}
		}
		if err != nil {
			n.forgetParked()
			n.publish(2 * i)
			n.needsReset()
			return
		}
		if had = 0; ok && !f.observed && n.onReceive != nil {
			n.onReceive(f.data)
		}
		n.parkedFrames--
		n.parkedBytes -= len(f.data)
		p.parked[0], p.parked = parkedFrame{}, p.parked[1:]
	}
	n.publish(2 * i)
}

func (n *Net) forgetParked() {
	for i := range n.pairs {
		n.pairs[i].parked = nil
	}
	n.parkedFrames, n.parkedBytes = 0, 0
}

// deliver copies a validated frame to the guest: into one buffer or, with mergeable buffers, as many as it needs. A
// frame that can never fit is dropped, and the buffers are kept. later is true if it needs more buffers than are
// available now.
func (n *Net) deliver(q *queue, frame []byte) (ok, later bool, err error) {
	h := netio.ParseHeader(frame)
	if n.offloads&netGuestCSUM == 0 {
		h.Flags &^= netio.DataValid // section 5.1.6.4.1
	}
	h.Buffers = 1
	var head [netio.HeaderBytes]byte
	h.Put(head[:])
	n.heads = n.heads[:0]
	c := &n.chain
	for done := 0; ; c = &n.more {
		if len(n.heads) == int(q.size) {
			q.unpopLast(len(n.heads)) // it does not even fit into a full queue
			return false, false, nil
		}
		found, err := q.pop(c)
		if err != nil {
			return false, false, err
		}
		if !found {
			q.unpopLast(len(n.heads))
			return false, len(n.heads) > 0, nil
		}
		m := int(min(c.writable, uint64(len(frame)-done)))
		if !n.negotiated(netMrgRXBuf) && m < len(frame) || done == 0 && m < netio.HeaderBytes {
			q.unpopLast(len(n.heads) + 1)
			return false, false, nil
		}
		if done == 0 {
			n.p.RAM().Scatter(c.in, 0, head[:])
			n.p.RAM().Scatter(c.in, netio.HeaderBytes, frame[netio.HeaderBytes:m])
		} else {
			n.p.RAM().Scatter(c.in, 0, frame[done:done+m])
		}
		n.heads = append(n.heads, used{c.head, uint32(m)})
		if done += m; done == len(frame) {
			break
		}
	}
	if len(n.heads) > 1 {
		n.p.RAM().Scatter(n.chain.in, netio.BuffersAt, binary.LittleEndian.AppendUint16(nil, uint16(len(n.heads))))
	}
	for _, u := range n.heads {
		if err := q.push(u.head, u.n); err != nil {
			return false, false, err
		}
	}
	n.CountReceived(frame)
	return true, false, nil
}
