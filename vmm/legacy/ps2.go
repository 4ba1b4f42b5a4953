package legacy

import (
	"encoding/binary"
	"slices"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Bits of the controller's command byte.
const (
	configKeyboardIRQ = 0x01
	configMouseIRQ    = 0x02
	configSystem      = 0x04
	configKeyboardOff = 0x10
	configMouseOff    = 0x20
	configTranslate   = 0x40

	keyboardUnlocked = 0x10 // status bit: the case's key lock is open
)

// Replies common to both devices.
const (
	ps2Ack    = 0xfa
	ps2Passed = 0xaa // self-test passed
)

// outputSource is the source of the byte at port 0x60.
type outputSource byte

const (
	fromNone       outputSource = iota
	fromController              // the controller's reply, presented as keyboard data
	fromLoopback                // the controller's reply, presented as mouse data
	fromKeyboard                // the device's next byte
	fromMouse
)

// maxViewers is the number of viewers whose last event is remembered. A viewer that resends input does so within
// seconds.
const maxViewers = 16

// PS2 is the 8042 controller with a keyboard and a mouse (IBM, Personal System/2 Hardware Interface Technical
// Reference, Keyboard and Auxiliary Device Controller). A byte stays in its device's queue until the guest has read it,
// so a controller reply never overwrites a key.
type PS2 struct {
	p platform.Platform

	command      byte // the command that awaits its data byte, or 0
	config       byte
	outputSource outputSource
	answer       byte // the controller's reply, or the last byte read, which the port retains
	keyboard     ps2Keyboard
	mouse        ps2Mouse
	viewers      []viewer // most recently active last

	keyboardLine, mouseLine bool
}

// viewer is a source of input, and the sequence number of its last event.
type viewer struct{ id, last uint64 }

// NewPS2 takes over the controller's ports. The caller holds the device lock.
func NewPS2(p platform.Platform, at *Keyboard) *PS2 {
	c := &PS2{p: p}
	at.controller = c
	c.Reset()
	return c
}

func (c *PS2) readStatus() byte {
	status := keyboardUnlocked | c.config&configSystem
	switch c.outputSource {
	case fromController, fromKeyboard:
		status |= keyboardOutputFull
	case fromLoopback, fromMouse:
		status |= keyboardOutputFull | keyboardAuxData
	}
	return status
}

func (c *PS2) readData() byte {
	switch c.outputSource {
	case fromKeyboard:
		c.answer = c.keyboard.next()
	case fromMouse:
		c.answer = c.mouse.next()
	}
	c.outputSource = fromNone
	c.signal() // the next byte needs its own interrupt edge
	c.update()
	return c.answer
}

func (c *PS2) writeData(v byte) {
	command := c.command
	c.command = 0
	switch command {
	case 0x60:
		c.config = v
	case 0xd1: // output port: bit 0 low is reset
		if v&1 == 0 {
			c.p.PowerEvent(platform.Reset)
		}
	case 0xd2:
		c.outputSource, c.answer = fromController, v
	case 0xd3:
		c.outputSource, c.answer = fromLoopback, v
	case 0xd4: // writing to a device enables its port
		c.config &^= configMouseOff
		c.mouse.write(v)
	default:
		c.config &^= configKeyboardOff
		c.keyboard.write(v, c.config&configTranslate != 0)
	}
	c.update()
}

func (c *PS2) writeCommand(v byte) {
	c.command = 0
	switch v {
	case 0x20:
		c.outputSource, c.answer = fromController, c.config
	case 0x60, 0xd1, 0xd2, 0xd3, 0xd4:
		c.command = v
	case 0xa7:
		c.config |= configMouseOff
	case 0xa8:
		c.config &^= configMouseOff
	case 0xa9, 0xab: // interface tests passed
		c.outputSource, c.answer = fromController, 0
	case 0xaa: // self-test passed
		c.config |= configSystem
		c.outputSource, c.answer = fromController, 0x55
	case 0xad:
		c.config |= configKeyboardOff
	case 0xae:
		c.config &^= configKeyboardOff
	case 0xc0: // input port: unlocked
		c.outputSource, c.answer = fromController, 0x80
	case 0xd0: // output port: reset line high, A20 on
		c.outputSource, c.answer = fromController, 0x03
	default:
		if v >= 0xf0 && v&1 == 0 { // pulses the output port's bits that are 0 in v
			c.p.PowerEvent(platform.Reset)
		}
	}
	c.update()
}

// update selects a device as the output source if there is none.
func (c *PS2) update() {
	if c.outputSource == fromKeyboard && c.keyboard.empty() || c.outputSource == fromMouse && c.mouse.empty() {
		c.outputSource = fromNone
	}
	switch {
	case c.outputSource != fromNone:
	case c.config&configKeyboardOff == 0 && !c.keyboard.empty():
		c.outputSource = fromKeyboard
	case c.config&configMouseOff == 0 && !c.mouse.empty():
		c.outputSource = fromMouse
	}
	c.signal()
}

// levels returns the levels that the interrupt lines should have.
func (c *PS2) levels() (keyboard, mouse bool) {
	return (c.outputSource == fromController || c.outputSource == fromKeyboard) && c.config&configKeyboardIRQ != 0,
		(c.outputSource == fromLoopback || c.outputSource == fromMouse) && c.config&configMouseIRQ != 0
}

func (c *PS2) signal() {
	keyboard, mouse := c.levels()
	if keyboard != c.keyboardLine {
		c.p.SetIRQ(platform.KeyboardIRQ, keyboard)
	}
	if mouse != c.mouseLine {
		c.p.SetIRQ(platform.MouseIRQ, mouse)
	}
	c.keyboardLine, c.mouseLine = keyboard, mouse
}

// Give delivers a viewer's event, as described by display.Machine. The event must have passed its Check.
func (c *PS2) Give(id, number uint64, e display.Event) error {
	i := slices.IndexFunc(c.viewers, func(v viewer) bool { return v.id == id })
	if i >= 0 && number <= c.viewers[i].last {
		return nil
	}
	if err := c.keyboard.give(e, c.config&configTranslate != 0); err != nil {
		return err
	}
	c.mouse.give(e)
	c.update()
	if i >= 0 || len(c.viewers) == maxViewers {
		c.viewers = slices.Delete(c.viewers, max(i, 0), max(i, 0)+1)
	}
	c.viewers = append(c.viewers, viewer{id, number})
	return nil
}

// LetGo releases all keys and buttons.
func (c *PS2) LetGo() {
	_ = c.keyboard.give(display.Event{}, c.config&configTranslate != 0) // a release is never refused
	c.mouse.give(display.Event{})
	c.update()
}

// CapsLock reports whether the Caps Lock LED is on.
func (c *PS2) CapsLock() bool { return c.keyboard.lights&lightCapsLock != 0 }

// Activate implements platform.Activator: the interrupt controller's state does not include the levels of its inputs.
func (c *PS2) Activate() error {
	c.keyboardLine, c.mouseLine = c.levels()
	c.p.SetIRQ(platform.KeyboardIRQ, c.keyboardLine)
	c.p.SetIRQ(platform.MouseIRQ, c.mouseLine)
	return nil
}

// Reset implements platform.Resetter. It keeps the viewers, so that a resent Ctrl-Alt-Del does not reach the rebooted
// guest.
func (c *PS2) Reset() {
	c.command, c.config, c.outputSource, c.answer = 0, configTranslate, fromNone, 0
	c.keyboard, c.mouse = newPS2Keyboard(), newPS2Mouse()
	c.signal()
}

// StateID implements platform.Stateful.
func (c *PS2) StateID() string { return "ps2" }

// StateVersion implements platform.Stateful.
func (c *PS2) StateVersion() uint16 { return 1 }

// SaveState implements platform.Stateful.
func (c *PS2) SaveState(b []byte) []byte {
	b = append(b, c.command, c.config, byte(c.outputSource), c.answer)
	b = c.mouse.save(c.keyboard.save(b))
	b = append(b, byte(len(c.viewers)))
	for _, v := range c.viewers {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, v.id), v.last)
	}
	return b
}

// RestoreState implements platform.Stateful.
func (c *PS2) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	s := *c
	s.command, s.config, s.outputSource, s.answer = r.U8(), r.U8(), outputSource(r.U8()), r.U8()
	s.keyboard.restore(r)
	s.mouse.restore(r)
	s.viewers = make([]viewer, r.U8())
	for i := range s.viewers {
		s.viewers[i] = viewer{r.U64(), r.U64()}
	}
	if s.outputSource > fromMouse || s.outputSource == fromKeyboard && s.keyboard.empty() || s.outputSource == fromMouse && s.mouse.empty() || len(s.viewers) > maxViewers {
		r.Failf("keyboard controller: a byte of %d, and %d viewers", s.outputSource, len(s.viewers))
	}
	if err := r.Done(); err != nil {
		return err
	}
	*c = s
	return nil
}

// ps2Queue is a device's pending output. The reply to the last command comes first.
type ps2Queue struct{ answer, events []byte }

// maxPS2QueueBytes bounds the queued events. Devices stop accepting input well before it.
const maxPS2QueueBytes = 1024

func (q *ps2Queue) empty() bool { return len(q.answer)+len(q.events) == 0 }

func (q *ps2Queue) next() (v byte) {
	if len(q.answer) > 0 {
		v, q.answer = q.answer[0], q.answer[1:]
	} else {
		v, q.events = q.events[0], q.events[1:]
	}
	return v
}

func (q *ps2Queue) save(b []byte) []byte {
	return codec.AppendBytes(codec.AppendBytes(b, q.answer), q.events)
}

func (q *ps2Queue) restore(r *codec.Reader) {
	q.answer, q.events = slices.Clone(r.Bytes(8)), slices.Clone(r.Bytes(maxPS2QueueBytes))
}
