package virtio

import "github.com/pollux-ha/pollux/vmm/netio"

// SetFed has a suspended NIC leave its tap alone, and take frames from Feed instead; or ends that. The guest is not asked to tell the network where it
// is: it has not moved. The device lock is held.
func (n *Net) SetFed(on bool) { n.fed = on }

// Feed gives a frame to the guest of a fed NIC, behind those that still wait for room. It keeps the slice until then. The frame may come from another
// host: one that makes no sense, or that this guest's driver does not expect, is dropped. The device lock is held.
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

// Unread are the frames that were fed, and wait for room. The device lock is held.
func (n *Net) Unread() (frames [][]byte) {
	for i := range n.pairs {
		for _, f := range n.pairs[i].parked {
			frames = append(frames, f.data)
		}
	}
	return frames
}
