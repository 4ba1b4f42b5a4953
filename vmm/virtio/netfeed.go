package virtio

import "github.com/pollux-ha/pollux/vmm/netio"

// SetFed switches a suspended NIC between its tap and frames from Feed. A fed guest is not asked to announce its
// addresses, because it has not moved. The caller holds the device lock.
func (n *Net) SetFed(on bool) { n.fed = on }

// Feed queues a frame for the guest of a fed NIC, behind those still waiting for buffers, and retains the slice until
// it is delivered. The frame may come from another host: one that is malformed, or uses an offload that the driver has
// not enabled, is dropped. The caller holds the device lock.
func (n *Net) Feed(frame []byte) {
	pair, ok := n.pairFor(frame)
	if !ok || !n.running() || !n.fed || n.parkedBytes+len(frame) > netio.FedBytes {
		return
	}
	n.pairs[pair].parked = append(n.pairs[pair].parked, parkedFrame{frame, true})
	n.parkedFrames++
	n.parkedBytes += len(frame)
	n.deliverParked(pair)
}

// Unread returns the fed frames that are still waiting for buffers. The caller holds the device lock.
func (n *Net) Unread() (frames [][]byte) {
	for i := range n.pairs {
		for _, f := range n.pairs[i].parked {
			frames = append(frames, f.data)
		}
	}
	return frames
}
