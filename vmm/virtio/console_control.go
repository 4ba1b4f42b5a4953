package virtio

import "encoding/binary"

// Events of control messages (section 5.3.6.2): id u32, event u16, value u16.
const (
	controlReady   = 0 // from the driver: it is ready
	controlAdd     = 1
	controlPort    = 3 // from the driver: a port is ready
	controlConsole = 4
	controlOpen    = 6 // either direction: the sender has opened or closed a port
	controlName    = 7 // the name follows

	controlSize = 8
	maxControl  = controlSize + len(AgentPort) + 1
)

// Pending control messages of a port, in the order in which they are sent. There is at most one of each, so a driver
// that keeps asking but never reads costs nothing.
const (
	dueAdd = 1 << iota
	dueConsole
	dueName
	dueOpen
	dueAll = dueAdd | dueConsole | dueName | dueOpen
)

// control handles a control message from the driver.
func (c *Console) control(ch *chain) uint32 {
	var m [controlSize]byte
	if ch.read(c.p.RAM(), 0, m[:]) < len(m) || !c.negotiated(consoleMultiport) {
		return 0
	}
	le := binary.LittleEndian
	id, event, value := le.Uint32(m[:]), le.Uint16(m[4:]), le.Uint16(m[6:])
	if event == controlReady {
		if value == 1 {
			for i := range c.ports {
				c.ports[i].due |= dueAdd
			}
		}
		return 0
	}
	if id >= portCount {
		return 0
	}
	port := &c.ports[id]
	switch event {
	case controlPort:
		if value != 1 {
			break
		}
		// The host end is always open. Listeners come and go, and output without one is lost.
		port.due |= dueOpen
		if id == portConsole {
			port.due |= dueConsole
		} else {
			port.due |= dueName
		}
	case controlOpen:
		if port.open = value == 1; !port.open && id == portAgent {
			port.input = port.input[:0]
		}
	}
	return 0
}

// sendControl sends the pending control messages, as far as the driver has provided buffers.
func (c *Console) sendControl() {
	c.fill(consoleControlRX, func() bool { return c.ports[portConsole].due|c.ports[portAgent].due != 0 }, func(ch *chain) int {
		m := c.nextMessage()
		return c.p.RAM().Scatter(ch.in, 0, m)
	})
}

// nextMessage dequeues the next pending message. All ports are added before any other message is sent.
func (c *Console) nextMessage() []byte {
	for bit := uint8(dueAdd); bit <= dueOpen; bit <<= 1 {
		for id := range c.ports {
			if c.ports[id].due&bit == 0 {
				continue
			}
			c.ports[id].due &^= bit
			var event uint16
			switch bit {
			case dueAdd:
				event = controlAdd
			case dueConsole:
				event = controlConsole
			case dueName:
				event = controlName
			case dueOpen:
				event = controlOpen
			}
			m := binary.LittleEndian.AppendUint32(c.message[:0], uint32(id))
			m = binary.LittleEndian.AppendUint16(m, event)
			m = binary.LittleEndian.AppendUint16(m, 1)
			if bit == dueName {
				// Linux needs no terminator, but the Windows driver (vioserial) drops the name's last byte.
				m = append(append(m, AgentPort...), 0)
			}
			return m
		}
	}
	return nil
}
