package display

import (
	"fmt"
	"slices"
	"strings"
)

// Key is a physical key of a PC keyboard; the guest's layout determines its meaning. It is the scan code of set 1, with
// Extended for codes prefixed by 0xe0.
type Key uint8

// Extended marks a key whose scan code begins with 0xe0.
const Extended Key = 0x80

// Keys that need special handling.
const (
	CapsLock Key = 0x3a
	SysRq    Key = 0x54
	Print        = Extended | 0x37
	Pause        = Extended | 0x46
)

// Exists reports whether k is a valid key. The break codes of the others would read as a prefix or an error.
func (k Key) Exists() bool { return !slices.Contains([]Key{0, 0x60, 0x61, 0x7f}, k&^Extended) }

// Modifiers is a set of modifier keys, one bit each.
type Modifiers uint8

const (
	LeftCtrl Modifiers = 1 << iota
	LeftShift
	LeftAlt
	LeftWindows
	RightCtrl
	RightShift
	RightAlt // AltGr
	RightWindows
)

// ModifierKeys maps the bits of Modifiers to keys.
var ModifierKeys = [8]Key{0x1d, 0x2a, 0x38, Extended | 0x5b, Extended | 0x1d, 0x36, Extended | 0x38, Extended | 0x5c}

// Modifier returns the key's modifier bit, or 0.
func (k Key) Modifier() Modifiers {
	if i := slices.Index(ModifierKeys[:], k); i >= 0 {
		return 1 << i
	}
	return 0
}

// usLayout has the rows of a US keyboard: the first key, and the characters without and with Shift.
var usLayout = []struct {
	first          Key
	plain, shifted string
}{
	{0x02, "1234567890-=", "!@#$%^&*()_+"},
	{0x10, "qwertyuiop[]", "QWERTYUIOP{}"},
	{0x1e, "asdfghjkl;'`", `ASDFGHJKL:"~`},
	{0x2b, `\zxcvbnm,./`, "|ZXCVBNM<>?"},
}

// USKey returns the key that produces a character on a US keyboard, or 0.
func USKey(c rune) (k Key, shift bool) {
	for _, row := range usLayout {
		if i := strings.IndexRune(row.plain, c); i >= 0 {
			return row.first + Key(i), false
		}
		if i := strings.IndexRune(row.shifted, c); i >= 0 {
			return row.first + Key(i), true
		}
	}
	return 0, false
}

// named maps names to the keys that are not named by their character.
var named = map[string]Key{
	"ctrl": 0x1d, "shift": 0x2a, "alt": 0x38, "altgr": Extended | 0x38, "win": Extended | 0x5b, "menu": Extended | 0x5d,
	"esc": 0x01, "backspace": 0x0e, "tab": 0x0f, "enter": 0x1c, "space": 0x39, "minus": 0x0c,
	"capslock": CapsLock, "numlock": 0x45, "scrolllock": 0x46, "print": Print, "pause": Pause,
	"f1": 0x3b, "f2": 0x3c, "f3": 0x3d, "f4": 0x3e, "f5": 0x3f, "f6": 0x40, "f7": 0x41, "f8": 0x42, "f9": 0x43, "f10": 0x44, "f11": 0x57, "f12": 0x58,
	"home": Extended | 0x47, "up": Extended | 0x48, "pageup": Extended | 0x49, "left": Extended | 0x4b, "right": Extended | 0x4d,
	"end": Extended | 0x4f, "down": Extended | 0x50, "pagedown": Extended | 0x51, "insert": Extended | 0x52, "delete": Extended | 0x53, "del": Extended | 0x53,
}

// Named returns the key with a name like "enter" or "f8", or 0.
func Named(name string) Key { return named[name] }

// ParseStroke parses a key combination, like ctrl-alt-del, and returns events that press and release it.
func ParseStroke(text string) ([]Event, error) {
	var e Event
	for name := range strings.SplitSeq(strings.ReplaceAll(text, "+", "-"), "-") {
		k := named[strings.ToLower(name)]
		if len(name) == 1 {
			if c, shift := USKey(rune(name[0])); !shift {
				k = c
			}
		}
		switch {
		case k == 0:
			return nil, fmt.Errorf("unknown key %q: specify a lower-case letter, a digit or a name like enter, esc, f8, down or ctrl-alt-del", name)
		case e.Key != 0:
			return nil, fmt.Errorf("%q: only ctrl, shift, alt, altgr and win can be held for another key", text)
		case k.Modifier() != 0:
			e.Hold |= k.Modifier()
		default:
			e.Key = k
		}
	}
	if e.Hold == 0 {
		return []Event{e}, nil
	}
	return []Event{e, {}}, nil
}
