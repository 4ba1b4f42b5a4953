package legacy

import (
	"bytes"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

const (
	lightCapsLock = 0x04
	// keyboardBufferBytes is the number of unread bytes at which the keyboard stops accepting keys, like a real one.
	keyboardBufferBytes = 16
)

// translation is the controller's mapping from scan code set 2 to set 1.
var translation = []byte{
	0xff, 0x43, 0x41, 0x3f, 0x3d, 0x3b, 0x3c, 0x58, 0x64, 0x44, 0x42, 0x40, 0x3e, 0x0f, 0x29, 0x59,
	0x65, 0x38, 0x2a, 0x70, 0x1d, 0x10, 0x02, 0x5a, 0x66, 0x71, 0x2c, 0x1f, 0x1e, 0x11, 0x03, 0x5b,
	0x67, 0x2e, 0x2d, 0x20, 0x12, 0x05, 0x04, 0x5c, 0x68, 0x39, 0x2f, 0x21, 0x14, 0x13, 0x06, 0x5d,
	0x69, 0x31, 0x30, 0x23, 0x22, 0x15, 0x07, 0x5e, 0x6a, 0x72, 0x32, 0x24, 0x16, 0x08, 0x09, 0x5f,
	0x6b, 0x33, 0x25, 0x17, 0x18, 0x0b, 0x0a, 0x60, 0x6c, 0x34, 0x35, 0x26, 0x27, 0x19, 0x0c, 0x61,
	0x6d, 0x73, 0x28, 0x74, 0x1a, 0x0d, 0x62, 0x6e, 0x3a, 0x36, 0x1c, 0x1b, 0x75, 0x2b, 0x63, 0x76,
	0x55, 0x56, 0x77, 0x78, 0x79, 0x7a, 0x0e, 0x7b, 0x7c, 0x4f, 0x7d, 0x4b, 0x47, 0x7e, 0x7f, 0x6f,
	0x52, 0x53, 0x50, 0x4c, 0x4d, 0x48, 0x01, 0x45, 0x57, 0x4e, 0x51, 0x4a, 0x37, 0x49, 0x46, 0x54,
	0x80, 0x81, 0x82, 0x41, 0x54,
}

// ps2Keyboard supports scan code sets 1 and 2. It has no auto-repeat, because the viewer's keyboard provides that.
type ps2Keyboard struct {
	ps2Queue
	command  byte // the command that awaits its argument, or 0
	set      byte
	lights   byte
	scanning bool
	hold     display.Modifiers // modifiers reported to the guest as down
}

func newPS2Keyboard() ps2Keyboard { return ps2Keyboard{set: 2, scanning: true} }

// write handles a command or its argument.
func (k *ps2Keyboard) write(v byte, translate bool) {
	const firstCommand = 0xed
	reply := func(v byte) {
		if translate {
			v = translation[v]
		}
		k.answer = append(k.answer, v)
	}
	command := k.command
	if v >= firstCommand { // a command cancels the wait for an argument
		command = 0
	}
	k.command, k.answer = 0, []byte{ps2Ack}
	switch {
	case command == 0xed:
		k.lights = v & 7
	case command == 0xf0 && v == 0:
		reply(k.set)
	case command == 0xf0 && v <= 2:
		k.set = v
	case command == 0xf0:
		k.answer[0] = keyboardResend
	case command != 0: // typematic rate
	case v == 0xed, v == 0xf0, v == 0xf3:
		k.command = v
	case v == 0xee: // echo
		k.answer[0] = v
	case v == 0xf2:
		k.answer = append(k.answer, 0xab)
		reply(0x83)
	case v == 0xf4:
		k.scanning = true
	case v == 0xf5, v == 0xf6: // defaults, without and with scanning
		k.events, k.hold, k.scanning = nil, 0, v == 0xf6
	case v == 0xff:
		*k = newPS2Keyboard()
		k.answer = []byte{ps2Ack, ps2Passed}
	case v < 0xf7 || v > 0xfa: // 0xf7 to 0xfa are set 3 commands, and are ignored
		k.answer[0] = keyboardResend
	}
}

// give queues the scan codes of an event.
func (k *ps2Keyboard) give(e display.Event, translate bool) error {
	switch {
	case !k.scanning && e.Key != 0:
		return display.ErrOff
	case !k.scanning:
		return nil
	case len(k.events) >= keyboardBufferBytes && (e.Key != 0 || e.Hold&^k.hold != 0):
		return display.ErrBusy
	}
	var codes []byte
	for _, down := range []bool{false, true} {
		for i, key := range display.ModifierKeys {
			if was, is := k.hold>>i&1 != 0, e.Hold>>i&1 != 0; was != is && is == down {
				codes = appendCode(codes, key, down)
			}
		}
	}
	k.hold = e.Hold
	if codes = append(codes, stroke(e)...); k.set == 2 && !translate {
		codes = inSet2(codes)
	}
	k.events = append(k.events, codes[:min(len(codes), maxPS2QueueBytes-len(k.events))]...)
	return nil
}

// appendCode appends a scan code of set 1.
func appendCode(b []byte, k display.Key, down bool) []byte {
	if k&display.Extended != 0 {
		b = append(b, 0xe0)
	}
	if down {
		return append(b, byte(k)&0x7f)
	}
	return append(b, byte(k)|0x80)
}

// stroke returns the set 1 codes for pressing and releasing an event's key. Two keys have other codes while a modifier
// is down.
func stroke(e display.Event) []byte {
	k := e.Key
	switch {
	case k == 0:
		return nil
	case k == display.Pause && e.Hold&(display.LeftCtrl|display.RightCtrl) == 0:
		return []byte{0xe1, 0x1d, 0x45, 0xe1, 0x9d, 0xc5}
	case k == display.Print || k == display.SysRq:
		if k = display.Print; e.Hold&(display.LeftAlt|display.RightAlt) != 0 {
			k = display.SysRq
		}
	}
	return appendCode(appendCode(nil, k, true), k, false)
}

// inSet2 converts set 1 codes to set 2. It is the inverse of the controller's translation.
func inSet2(codes []byte) (b []byte) {
	for _, v := range codes {
		if v == 0xe0 || v == 0xe1 {
			b = append(b, v)
			continue
		}
		if v&0x80 != 0 {
			b = append(b, 0xf0)
		}
		b = append(b, byte(bytes.LastIndexByte(translation, v&0x7f))) // F7 and SysRq are the last two
	}
	return b
}

func (k *ps2Keyboard) save(b []byte) []byte {
	return codec.AppendBool(append(k.ps2Queue.save(b), k.command, k.set, k.lights, byte(k.hold)), k.scanning)
}

func (k *ps2Keyboard) restore(r *codec.Reader) {
	k.ps2Queue.restore(r)
	k.command, k.set, k.lights, k.hold, k.scanning = r.U8(), r.U8(), r.U8(), display.Modifiers(r.U8()), r.Bool()
	if k.set != 1 && k.set != 2 {
		r.Failf("keyboard: scan code set %d", k.set)
	}
}
