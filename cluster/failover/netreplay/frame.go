package netreplay

import (
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

const (
	headerSize  = 10 // struct virtio_net_hdr, which describes offloads
	csumStartAt = 6
	etherTypeAt = headerSize + 12
	tagSize     = 4
	minFrame    = etherTypeAt + 2
	maxFrame    = minFrame + 2*tagSize + 1<<16

	// Limits of a port's queue. frameOverhead is charged for each frame's bookkeeping.
	maxAge        = 10 * time.Second
	maxBytes      = 2 << 20
	frameOverhead = 64

	// inFlight allows for frames that the primary received before its last message, but had not forwarded.
	inFlight = 20 * time.Millisecond
)

// frame is an Ethernet frame after a virtio header, at least minFrame bytes in all.
type frame struct {
	data []byte
	at   time.Duration // arrival, on fencing.Boot
}

func (f frame) destination() address { return address(f.data[headerSize:]) }
func (f frame) source() address      { return address(f.data[headerSize+len(address{}):]) }

// missed reports whether to replay the frame. Near the gap the guest may have it already, and only TCP is sure to
// discard a duplicate.
func (f frame) missed(gap ipc.Gap) bool {
	if f.isTCP() {
		return f.at >= gap.From-inFlight
	}
	return f.at > gap.From && f.at < gap.To
}

func (f frame) isTCP() bool {
	const ipv4Protocol, ipv6NextHeader = 2 + 9, 2 + 6 // from the EtherType
	for p := f.data[etherTypeAt:]; len(p) > ipv4Protocol; p = p[tagSize:] {
		switch binary.BigEndian.Uint16(p) {
		case unix.ETH_P_8021Q, unix.ETH_P_8021AD:
		case unix.ETH_P_IP:
			return p[ipv4Protocol] == unix.IPPROTO_TCP
		case unix.ETH_P_IPV6:
			return p[ipv6NextHeader] == unix.IPPROTO_TCP
		default:
			return false
		}
	}
	return false
}

// restoreTag inserts the VLAN tag that the kernel has removed.
func (f *frame) restoreTag(tpid, tci uint16) {
	f.data = slices.Concat(f.data[:etherTypeAt], binary.BigEndian.AppendUint32(nil, uint32(tpid)<<16|uint32(tci)), f.data[etherTypeAt:])
	if start := f.data[csumStartAt:]; f.data[0]&unix.VIRTIO_NET_HDR_F_NEEDS_CSUM != 0 {
		binary.NativeEndian.PutUint16(start, binary.NativeEndian.Uint16(start)+tagSize)
	}
}

// queue holds the newest frames, oldest first.
type queue struct {
	frames []frame
	bytes  int
}

func (q *queue) add(f frame) {
	q.frames, q.bytes = append(q.frames, f), q.bytes+len(f.data)+frameOverhead
	q.trim(f.at)
}

func (q *queue) trim(now time.Duration) {
	for len(q.frames) > 0 && (q.bytes > maxBytes || now-q.frames[0].at > maxAge) {
		q.bytes -= len(q.frames[0].data) + frameOverhead
		q.frames[0], q.frames = frame{}, q.frames[1:]
	}
}

// after returns the frames for an address that have arrived after some time.
func (q *queue) after(mac address, at time.Duration) (frames []frame) {
	for _, f := range q.frames {
		if f.at > at && f.destination() == mac {
			frames = append(frames, f)
		}
	}
	return frames
}
