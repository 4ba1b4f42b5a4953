package legacy

import (
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Mode bits of the mouse, as in its status byte.
const (
	mouseScales  = 0x10
	mouseReports = 0x20
	mouseRemote  = 0x40
)

const (
	mouseWithWheel = 3 // its ID
	// mouseBufferBytes is the number of unread bytes at which motion is dropped. A guest that does not read its mouse
	// must still get keys.
	mouseBufferBytes = 512
)

// ps2Mouse has three buttons, and a wheel for drivers that enable it with the IntelliMouse sequence.
type ps2Mouse struct {
	ps2Queue
	command    byte // the command that awaits its argument, or 0
	id         byte
	modes      byte
	resolution byte
	rates      [3]byte // the last three sample rates set; the current one is last
	echoes     bool
	buttons    display.Buttons // buttons reported to the guest as down
}

func newPS2Mouse() ps2Mouse { return ps2Mouse{resolution: 2, rates: [3]byte{2: 100}} }

// write handles a command or its argument. It drops pending packets, so that the driver is synchronized with the start
// of the next one.
func (m *ps2Mouse) write(v byte) {
	command := m.command
	m.command, m.answer, m.events = 0, []byte{ps2Ack}, nil
	switch {
	case v == 0xff:
		*m = newPS2Mouse()
		m.answer = []byte{ps2Ack, ps2Passed, 0}
	case m.echoes && v != 0xec:
		m.answer[0] = v
	case command == 0xe8:
		m.resolution = v
	case command == 0xf3:
		if m.rates = [3]byte{m.rates[1], m.rates[2], v}; m.rates == [3]byte{200, 100, 80} {
			m.id = mouseWithWheel
		}
	default:
		m.execCommand(v)
	}
}

func (m *ps2Mouse) execCommand(command byte) {
	switch command {
	case 0xe6:
		m.modes &^= mouseScales
	case 0xe7:
		m.modes |= mouseScales
	case 0xe8, 0xf3:
		m.command = command
	case 0xe9:
		m.answer = append(m.answer, m.modes, m.resolution, m.rates[2])
	case 0xea:
		m.modes &^= mouseRemote
	case 0xeb:
		m.answer = m.packet(m.answer, 0, 0, 0)
	case 0xec, 0xee:
		m.echoes = command == 0xee
	case 0xf0:
		m.modes |= mouseRemote
	case 0xf2:
		m.answer = append(m.answer, m.id)
	case 0xf4:
		m.modes |= mouseReports
	case 0xf5:
		m.modes &^= mouseReports
	case 0xf6:
		m.modes, m.resolution, m.rates = 0, 2, newPS2Mouse().rates
	default:
		m.answer[0] = keyboardResend
	}
}

// give queues the packets of an event. If the buffer is full, it only releases buttons.
func (m *ps2Mouse) give(e display.Event) {
	const step = 127 // the protocol has one bit more, which not all drivers read
	if m.modes&(mouseReports|mouseRemote) != mouseReports {
		m.buttons = 0
		return
	}
	if len(m.events) >= mouseBufferBytes {
		e = display.Event{Buttons: e.Buttons & m.buttons}
	}
	if m.id != mouseWithWheel {
		e.Wheel = 0
	}
	for (e.DX != 0 || e.DY != 0 || e.Wheel != 0 || e.Buttons != m.buttons) && len(m.events) <= maxPS2QueueBytes-4 {
		x, y := min(max(e.DX, -step), step), min(max(e.DY, -step), step)
		m.buttons = e.Buttons
		m.events = m.packet(m.events, x, -y, e.Wheel)
		e.DX, e.DY, e.Wheel = e.DX-x, e.DY-y, 0
	}
}

// packet appends one packet. Positive y is up.
func (m *ps2Mouse) packet(b []byte, x, y int16, wheel int8) []byte {
	const always, left, down = 0x08, 0x10, 0x20
	first := always | byte(m.buttons)
	if x < 0 {
		first |= left
	}
	if y < 0 {
		first |= down
	}
	if b = append(b, first, byte(x), byte(y)); m.id == mouseWithWheel {
		b = append(b, byte(wheel))
	}
	return b
}

func (m *ps2Mouse) save(b []byte) []byte {
	b = append(m.ps2Queue.save(b), m.command, m.id, m.modes, m.resolution, byte(m.buttons))
	return codec.AppendBool(append(b, m.rates[:]...), m.echoes)
}

func (m *ps2Mouse) restore(r *codec.Reader) {
	m.ps2Queue.restore(r)
	m.command, m.id, m.modes, m.resolution, m.buttons = r.U8(), r.U8(), r.U8(), r.U8(), display.Buttons(r.U8())
	r.ReadInto(m.rates[:])
	m.echoes = r.Bool()
}
