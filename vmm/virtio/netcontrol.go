package virtio

import "encoding/binary"

// Commands of the control queue (section 5.1.6.5): class and command.
const (
	ctrlRX            = 0
	ctrlMAC           = 1
	ctrlAnnounce      = 3
	ctrlMQ            = 4
	ctrlGuestOffloads = 5

	ctrlMACTable = 0
	ctrlMACAddr  = 1

	// ctrlMax bounds the data of a command: two tables with more addresses than any driver uses.
	ctrlMax = 2 + 2*(4+6*1024)

	ctrlOK  = 0
	ctrlErr = 1
)

// command executes a chain from the control queue, and returns the number of reply bytes written.
func (n *Net) command(c *chain) uint32 {
	if c.writable == 0 {
		return 0 // no buffer for the reply
	}
	answer := byte(ctrlErr)
	if c.readable >= 2 && c.readable <= ctrlMax {
		data := make([]byte, c.readable)
		if c.read(n.p.RAM(), 0, data) == len(data) && n.execCommand(data[0], data[1], data[2:]) {
			answer = ctrlOK
		}
	}
	return uint32(n.p.RAM().Scatter(c.in, 0, []byte{answer}))
}

func (n *Net) execCommand(class, command byte, data []byte) bool {
	le := binary.LittleEndian
	switch {
	case class == ctrlRX && n.negotiated(netCtrlRX):
		// The NIC does no receive filtering, which is allowed. The bridge has already filtered the frames.
		return len(data) == 1 && data[0] <= 1 && (command <= 1 || command <= 5 && n.negotiated(netCtrlRXExtra))
	case class == ctrlMAC && command == ctrlMACTable && n.negotiated(netCtrlRX):
		return macTables(data)
	case class == ctrlMAC && command == ctrlMACAddr && n.negotiated(netCtrlMACAddr):
		if len(data) != 6 || data[0]&1 != 0 {
			return false
		}
		n.SetMAC([6]byte(data))
		n.generation++
		return true
	case class == ctrlAnnounce && command == 0 && n.negotiated(netGuestAnnounce):
		if n.announce {
			n.announce = false
			n.generation++
		}
		return len(data) == 0
	case class == ctrlMQ && command == 0 && n.negotiated(netMQ):
		if len(data) != 2 {
			return false
		}
		return n.usePairs(int(le.Uint16(data)))
	case class == ctrlGuestOffloads && command == 0 && n.negotiated(netCtrlGuestOffloads):
		if len(data) != 8 {
			return false
		}
		wanted := le.Uint64(data)
		if wanted&^(n.features&netGuestOffloads) != 0 {
			return false
		}
		n.offloads = offloadsOf(wanted)
		return n.reconfigureTap()
	}
	return false
}

// macTables reports whether data consists of exactly two MAC address tables.
func macTables(data []byte) bool {
	for range 2 {
		if len(data) < 4 {
			return false
		}
		entries := uint64(binary.LittleEndian.Uint32(data))
		if entries*6 > uint64(len(data)-4) {
			return false
		}
		data = data[4+6*entries:]
	}
	return len(data) == 0
}

// usePairs sets the number of active queue pairs. Frames for the others are lost.
func (n *Net) usePairs(pairs int) bool {
	if pairs < 1 || pairs > len(n.pairs) {
		return false
	}
	n.activePairs = pairs
	for i := pairs; i < len(n.pairs); i++ {
		for _, f := range n.pairs[i].parked {
			n.parkedFrames--
			n.parkedBytes -= len(f.data)
		}
		n.pairs[i].parked = nil
	}
	n.updatePolling() // stop polling queues before they are detached
	return n.reconfigureTap()
}

// reconfigureTap applies a command to the tap. If that fails, the link goes down.
func (n *Net) reconfigureTap() bool {
	if n.configureTap() != nil {
		n.fail()
		return false
	}
	return true
}
