package virtio

import (
	"encoding/binary"

	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Queues of a console (section 5.3.2): port 0's, the control channel's and port 1's.
const (
	consoleRX        = 0
	consoleTX        = 1
	consoleControlRX = 2
	consoleControlTX = 3
	consoleAgentRX   = 4
	consoleAgentTX   = 5

	consoleQueueSize = 64
	consoleInput     = 64 << 10 // input bytes buffered per port
	consolePiece     = 4096     // output bytes passed on at a time
	consoleChain     = 64 << 10 // output bytes taken from one chain; the rest is dropped

	consoleMultiport = 1 << 1 // VIRTIO_CONSOLE_F_MULTIPORT
)

// Ports of a console.
const (
	portConsole = 0
	portAgent   = 1
	portCount   = 2

	// AgentPort is the name by which QEMU's guest agent finds its channel.
	AgentPort = "org.qemu.guest_agent.0"
)

// Console is a virtio console (section 5.3) with two ports: the console itself, and a channel for the guest agent,
// which only a multiport driver sees.
type Console struct {
	device
	chain   chain
	ports   [portCount]port
	written bool
	uefi    bool // see IgnoreUEFI
	piece   [consolePiece]byte
	message [maxControl]byte
}

// port is a port's state apart from its queues.
type port struct {
	rx    int
	input []byte // not yet delivered to the guest
	open  bool   // a process in the guest has opened it
	due   uint8  // control messages still to be sent to the guest
}

// NewConsole creates a console and attaches it to the bus. It starts suspended. The caller holds the device lock.
func NewConsole(p platform.Platform, h *pci.Host) (*Console, error) {
	c := &Console{}
	c.ports[portConsole].rx, c.ports[portAgent].rx = consoleRX, consoleAgentRX
	const n = consoleQueueSize
	if err := c.attach(p, h, c, kindConsole, 0, consoleMultiport, n, n, n, n, n, n); err != nil {
		return nil, err
	}
	return c, nil
}

// Close releases the console's resources. The caller holds the device lock.
func (c *Console) Close() error {
	c.close()
	return nil
}

// Reset implements platform.Resetter. It drops input that was typed before the reset.
func (c *Console) Reset() {
	c.device.Reset()
	c.ports[portConsole].input = c.ports[portConsole].input[:0]
}

// Input queues console input for the guest, and returns the number of bytes accepted. Up to 64 KiB are buffered. The
// caller holds the device lock.
func (c *Console) Input(p []byte) int { return c.queueInput(portConsole, p) }

// AgentInput queues input for the guest agent, and returns the number of bytes accepted. The caller holds the device
// lock.
func (c *Console) AgentInput(p []byte) int {
	if !c.AgentOpen() {
		return 0
	}
	return c.queueInput(portAgent, p)
}

// AgentOpen reports whether the guest has the agent port open. The caller holds the device lock.
func (c *Console) AgentOpen() bool { return c.status&statusDriverOK != 0 && c.ports[portAgent].open }

func (c *Console) queueInput(i int, p []byte) int {
	port := &c.ports[i]
	n := min(len(p), consoleInput-len(port.input))
	port.input = append(port.input, p[:n]...)
	c.device.kick(port.rx)
	return n
}

// Written reports whether the guest has written to this console, which shows that input should go here. The presence of
// a driver means little, because every Linux kernel loads it. The caller holds the device lock.
func (c *Console) Written() bool {
	// The used index reveals output from before a restore.
	return c.status&statusDriverOK != 0 && (c.written || c.queues[consoleTX].done != 0) && !c.drivenByUEFI()
}

// IgnoreUEFI drops the output of UEFI firmware, and leaves its input to the serial port. Newer builds of OVMF use both,
// so each line would appear twice. It is part of the machine's configuration.
func (c *Console) IgnoreUEFI() { c.uefi = true }

// drivenByUEFI recognizes OVMF's driver: it polls and, unlike OS drivers, uses neither MSI-X nor a ring feature.
func (c *Console) drivenByUEFI() bool {
	return c.uefi && !c.msix.Enabled() && !c.negotiated(featureEventIdx|featureIndirect)
}

func (c *Console) start()          {}
func (c *Console) activate() error { return nil }
func (c *Console) suspend()        {}

func (c *Console) reset() {
	c.written = false
	for i := range c.ports {
		c.ports[i].open, c.ports[i].due = false, 0
	}
	// An agent that starts later must not get commands meant for the previous one.
	c.ports[portAgent].input = c.ports[portAgent].input[:0]
}

// config is cols, rows, max_nr_ports (section 5.3.4).
func (c *Console) config() []byte {
	b := make([]byte, 12)
	binary.LittleEndian.PutUint32(b[4:], portCount)
	return b
}

func (c *Console) kick(i int) {
	switch i {
	case consoleTX:
		c.serve(i, &c.chain, func(ch *chain) uint32 {
			c.transmit(ch, func(p []byte) {
				if !c.drivenByUEFI() {
					c.written = true
					c.p.Output().Console(p)
				}
			})
			return 0
		})
	case consoleAgentTX:
		c.serve(i, &c.chain, func(ch *chain) uint32 {
			c.transmit(ch, c.p.Output().Agent)
			return 0
		})
	case consoleControlTX:
		c.serve(i, &c.chain, c.control)
		c.sendControl()
	case consoleControlRX:
		c.sendControl()
	case consoleRX:
		c.receive(&c.ports[portConsole])
	case consoleAgentRX:
		c.receive(&c.ports[portAgent])
	}
}

// receive delivers a port's input, as far as the guest has provided buffers.
func (c *Console) receive(port *port) {
	c.fill(port.rx, func() bool { return len(port.input) > 0 }, func(ch *chain) int {
		n := c.p.RAM().Scatter(ch.in, 0, port.input)
		port.input = append(port.input[:0], port.input[n:]...)
		return n
	})
}

// fill calls write for the available buffers of queue i, while more returns true.
func (c *Console) fill(i int, more func() bool, write func(*chain) int) {
	q := &c.queues[i]
	if !q.enabled {
		return // a kick on another queue can lead here
	}
	var err error
	for more() && err == nil {
		var ok bool
		if ok, err = q.pop(&c.chain); err == nil && !ok {
			if ok, err = q.arm(); ok {
				continue
			}
			break
		}
		if err == nil {
			n := write(&c.chain)
			err = q.push(c.chain.head, uint32(n))
			if n == 0 && err == nil {
				err = errRing // the buffer is not writable
			}
		}
	}
	c.publish(i)
	if err != nil {
		c.needsReset()
	}
}

func (c *Console) transmit(ch *chain, out func(p []byte)) {
	for off := uint64(0); off < min(ch.readable, consoleChain); {
		n := ch.read(c.p.RAM(), off, c.piece[:])
		if n == 0 {
			break
		}
		out(c.piece[:n])
		off += uint64(n)
	}
}

func (c *Console) save(b []byte) []byte {
	for i := range c.ports {
		port := &c.ports[i]
		b = codec.AppendBytes(b, port.input)
		b = codec.AppendBool(b, port.open)
		b = append(b, port.due)
	}
	return b
}

func (c *Console) load(r *codec.Reader, _ []queue) (apply func()) {
	var ports [portCount]port
	for i := range ports {
		ports[i] = port{rx: c.ports[i].rx, input: r.Bytes(consoleInput), open: r.Bool(), due: r.U8()}
		if ports[i].due&^dueAll != 0 {
			r.Failf("messages %#x are due to a port", ports[i].due)
		}
	}
	return func() {
		for i := range ports {
			ports[i].input = append(c.ports[i].input[:0], ports[i].input...)
		}
		c.ports = ports
	}
}
