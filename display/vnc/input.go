package vnc

import (
	"image"
	"unicode"

	"github.com/pollux-ha/pollux/display"
)

// inputState converts a viewer's key and pointer messages to events.
type inputState struct {
	hold    display.Modifiers
	buttons display.Buttons
	at      image.Point // the pointer's last position, if placed
	placed  bool
}

func (h *inputState) event() display.Event { return display.Event{Hold: h.hold, Buttons: h.buttons} }

// key handles a key by its scan code. A held key arrives repeatedly, through the viewer's autorepeat.
func (h *inputState) key(k display.Key, down bool) []display.Event {
	was := h.hold
	if h.hold &^= k.Modifier(); down {
		h.hold |= k.Modifier()
	}
	e := h.event()
	if down && k.Modifier() == 0 && k.Exists() {
		e.Key = k
	}
	if e.Key == 0 && h.hold == was {
		return nil
	}
	return []display.Event{e}
}

// keysyms maps the X keysyms of non-character keys and of the keypad.
var keysyms = func() map[uint32]display.Key {
	all := map[uint32]display.Key{
		0xffe2: 0x36, 0xffe4: display.Extended | 0x1d, 0xffec: display.Extended | 0x5c, // Shift, Ctrl and Windows on the right
		0xff8d: display.Extended | 0x1c, 0xffaa: 0x37, 0xffab: 0x4e, 0xffad: 0x4a, 0xffaf: display.Extended | 0x35, // Enter * + - /
	}
	for symbol, name := range map[uint32]string{
		' ': "space", 0xff08: "backspace", 0xff09: "tab", 0xfe20: "tab", 0xff0d: "enter", 0xff13: "pause", 0xff14: "scrolllock", 0xff1b: "esc",
		0xff50: "home", 0xff51: "left", 0xff52: "up", 0xff53: "right", 0xff54: "down", 0xff55: "pageup", 0xff56: "pagedown", 0xff57: "end",
		0xff61: "print", 0xff15: "print", 0xff63: "insert", 0xff67: "menu", 0xffff: "delete", 0xff9f: "delete", 0xffc8: "f11", 0xffc9: "f12",
		0xffe1: "shift", 0xffe3: "ctrl", 0xffe7: "alt", 0xffe9: "alt", 0xffea: "altgr", 0xfe03: "altgr", 0xffeb: "win",
	} {
		all[symbol] = display.Named(name)
	}
	for i := range 10 {
		all[0xffbe+uint32(i)] = display.Named("f1") + display.Key(i)
		all[0xffb0+uint32(i)], _ = display.USKey('0' + rune(i)) // regardless of Num Lock
	}
	all[0xffae], _ = display.USKey('.')
	return all
}()

// keysym handles a key by its X keysym, for a viewer that sends no scan codes. That can be right for only one guest
// layout: US, which firmware uses. The viewer has already applied its own Shift, AltGr and Caps Lock.
func (h *inputState) keysym(symbol uint32, down, capsLock bool) []display.Event {
	if k, is := keysyms[symbol]; is {
		return h.key(k, down)
	}
	if !down || symbol > unicode.MaxASCII {
		return nil
	}
	k, shift := display.USKey(rune(symbol))
	if k == 0 {
		return nil
	}
	e := h.event()
	e.Key = k
	e.Hold &^= display.LeftShift | display.RightShift | display.RightAlt
	if shift != (capsLock && unicode.IsLetter(rune(symbol))) {
		e.Hold |= display.LeftShift
	}
	if e.Hold == h.hold {
		return []display.Event{e}
	}
	return []display.Event{e, h.event()}
}

// pointer handles a pointer message. The guest's mouse is relative. A viewer in relative mode sends motions as offsets
// from middle.
func (h *inputState) pointer(mask byte, at image.Point, relative bool) (events []display.Event) {
	const middle, wheelUp, wheelDown = 0x7fff, 1 << 3, 1 << 4
	var by image.Point
	if relative {
		by = at.Sub(image.Pt(middle, middle))
	} else if h.placed {
		by = at.Sub(h.at)
	}
	h.at, h.placed = at, !relative
	// A viewer that has not yet switched to relative mode sends a position, which reads as an implausibly large motion.
	if by != (image.Point{}) && by.In(image.Rect(-display.MaxMotion, -display.MaxMotion, display.MaxMotion, display.MaxMotion)) {
		e := h.event()
		e.DX, e.DY = int16(by.X), int16(by.Y)
		events = append(events, e)
	}
	was := h.event()
	h.buttons = 0
	for bit, button := range []display.Buttons{display.Left, display.Middle, display.Right} {
		if mask>>bit&1 != 0 {
			h.buttons |= button
		}
	}
	e := h.event()
	if mask&wheelUp != 0 {
		e.Wheel--
	}
	if mask&wheelDown != 0 {
		e.Wheel++
	}
	if e != was {
		events = append(events, e)
	}
	return events
}
