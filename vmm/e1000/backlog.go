package e1000

import (
	"bytes"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// backlog holds received frames until the guest can take them. While it has any, later ones wait in the tap. It is not
// in checkpoints.
type backlog struct {
	poll      platform.Registration
	onReceive func(frame []byte)
	frames    []waitingFrame
	bytes     int
	parking   bool // the guest is paused and will continue
	fed       bool // frames come from Feed, and the tap is left alone
	failed    bool // the tap is broken
}

type waitingFrame struct {
	data     []byte
	observed bool
}

func (b *backlog) keep(frame []byte, observed bool) {
	b.frames, b.bytes = append(b.frames, waitingFrame{frame, observed}), b.bytes+len(frame)
}

func (b *backlog) dropBacklog() { b.frames, b.bytes = nil, 0 }

func (b *backlog) observe(frame []byte) {
	if b.onReceive != nil {
		b.onReceive(frame)
	}
}

// OnReceive sets the observer of frames that are taken from the tap for the guest.
func (b *backlog) OnReceive(fn func(frame []byte)) { b.onReceive = fn }

// SetFed switches a suspended NIC between its tap and Feed.
func (b *backlog) SetFed(on bool) { b.fed = on }

// Unread returns the frames that are waiting for receive descriptors.
func (b *backlog) Unread() (frames [][]byte) {
	for _, f := range b.frames {
		frames = append(frames, f.data)
	}
	return frames
}

// receivable checks a frame that does not come from the tap.
func receivable(frame []byte) bool {
	h, err := netio.CheckFrame(frame, 1)
	return err == nil && h.GSO == netio.GSONone
}

// Inject delivers a frame at once or not at all.
func (n *NIC) Inject(frame []byte) (ok bool) {
	if n.active && n.receiving() && receivable(frame) {
		ok, _ = n.deliver(frame)
	}
	return ok
}

// Feed queues a frame for the guest of a fed NIC, and keeps the slice.
func (n *NIC) Feed(frame []byte) {
	if n.fed && n.active && n.receiving() && receivable(frame) && n.bytes+len(frame) <= netio.FedBytes {
		n.keep(frame, true)
		n.deliverBacklog()
	}
}

// Replay empties the tap of a restored NIC, and queues frames that another host has received.
func (n *NIC) Replay(frames [][]byte) {
	if n.active || !n.receiving() || n.restartTap() != nil { // Activate reports a broken tap
		return
	}
	n.parking = true
	for _, frame := range frames {
		if receivable(frame) {
			n.keep(bytes.Clone(frame), false)
		}
	}
}

// Park makes a suspended NIC collect frames for its next activation.
func (n *NIC) Park() {
	n.parking = !n.active
	n.updatePolling()
}

// tapSettings have the kernel segment and checksum received frames.
var tapSettings = netio.TapSettings{Queues: 1}

// Expect prepares the tap, whose settings are the same for every state.
func (n *NIC) Expect([]byte) { n.PrepareTap(tapSettings) }

// restartTap configures the tap, and drops stale frames.
func (n *NIC) restartTap() error {
	if n.dropBacklog(); n.fed {
		return nil
	}
	err := n.ConfigureTap(tapSettings)
	n.DrainTap(0)
	return err
}

func (n *NIC) wantsFrames() bool {
	switch {
	case n.fed || n.failed || !n.receiving():
		return false
	case n.parking:
		return len(n.frames) < netio.ParkedFrames && n.bytes < netio.ParkedBytes
	}
	return n.active && len(n.frames) == 0
}

func (n *NIC) updatePolling() {
	switch wanted := n.wantsFrames(); {
	case wanted && n.poll == nil:
		if poll, err := n.p.Poll(n.FD(0), n.readTap); err == nil {
			n.poll = poll
		} else {
			n.fail()
		}
	case !wanted && n.poll != nil:
		_ = n.poll.Close() // the callback has ended either way
		n.poll = nil
	}
}

// fail shows the guest a broken tap as a lost carrier.
func (n *NIC) fail() {
	n.failed = true
	n.followCable()
}

// readTap runs on the I/O thread.
func (n *NIC) readTap() {
	defer n.updatePolling()
	for i := 0; i < netio.ReceiveBatch && n.wantsFrames(); i++ {
		frame, err := n.ReadTap(n.FD(0))
		if err != nil {
			n.fail()
		}
		if frame == nil {
			return
		}
		frame, h := n.Admit(0, frame)
		if frame == nil || h.GSO != netio.GSONone {
			continue
		}
		if h.Put(frame); n.parking {
			n.keep(bytes.Clone(frame), true)
			n.observe(frame)
		} else if ok, later := n.deliver(frame); ok {
			n.observe(frame)
		} else if later {
			n.keep(bytes.Clone(frame), false)
		}
	}
}

func (n *NIC) deliverBacklog() {
	for len(n.frames) > 0 && n.active && n.receiving() {
		f := n.frames[0]
		ok, later := n.deliver(f.data)
		if later {
			break
		}
		if ok && !f.observed {
			n.observe(f.data)
		}
		n.frames[0], n.frames, n.bytes = waitingFrame{}, n.frames[1:], n.bytes-len(f.data)
	}
	n.updatePolling()
}
