package legacy

import (
	"bytes"
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

type event = display.Event

// ps2Rig is a machine with keyboard and mouse, and uses them as drivers do.
type ps2Rig struct {
	*platformtest.Machine
	t     testing.TB
	ps2   *PS2
	given uint64
	edges map[int]int // rising ones, by line
}

func (d *ps2Rig) SetIRQ(line int, level bool) {
	if level && !d.Lines[line] {
		d.edges[line]++
	}
	d.Machine.SetIRQ(line, level)
}

func newPS2Rig(t testing.TB) *ps2Rig {
	t.Helper()
	d := &ps2Rig{Machine: platformtest.New(t, 1<<20), t: t, edges: map[int]int{}}
	d.Do(func() {
		k, err := NewKeyboard(d)
		if err != nil {
			t.Fatal(err)
		}
		d.ps2 = NewPS2(d, k)
	})
	d.Activate(t, d.ps2)
	return d
}

func (d *ps2Rig) command(c byte, data ...byte) {
	d.Out(portKeyboardStatus, 1, uint32(c))
	for _, v := range data {
		d.Out(portKeyboardData, 1, uint32(v))
	}
}

// drain reads all that there is, and sorts it by whose it is.
func (d *ps2Rig) drain() (keyboard, mouse []byte) {
	for status := d.In(portKeyboardStatus, 1); status&keyboardOutputFull != 0; status = d.In(portKeyboardStatus, 1) {
		if v := byte(d.In(portKeyboardData, 1)); status&keyboardAuxData != 0 {
			mouse = append(mouse, v)
		} else {
			keyboard = append(keyboard, v)
		}
	}
	return keyboard, mouse
}

func (d *ps2Rig) receives(what, keyboard, mouse string) {
	d.t.Helper()
	if k, m := d.drain(); string(k) != keyboard || string(m) != mouse {
		d.t.Errorf("%s: % x of the keyboard and % x of the mouse, not % x and % x", what, k, m, keyboard, mouse)
	}
}

// talks sends bytes to a device, reads after each one, and checks what it has answered in all.
func (d *ps2Rig) talks(mouse bool, sendText, want string) {
	d.t.Helper()
	var got []byte
	for _, v := range []byte(sendText) {
		if mouse {
			d.command(0xd4)
		}
		d.Out(portKeyboardData, 1, uint32(v))
		k, m := d.drain()
		if got = append(append(got, k...), m...); mouse && len(k) > 0 || !mouse && len(m) > 0 {
			d.t.Errorf("% x: the other device answers", sendText)
		}
	}
	if string(got) != want {
		d.t.Errorf("% x is answered with % x, not % x", sendText, got, want)
	}
}

func (d *ps2Rig) offer(viewer, number uint64, e event) (err error) {
	d.Do(func() { err = d.ps2.Give(viewer, number, e) })
	return err
}

func (d *ps2Rig) give(e event) {
	d.t.Helper()
	d.given++
	if err := d.offer(1, d.given, e); err != nil {
		d.t.Fatalf("%+v: %v", e, err)
	}
}

// setUp switches on interrupts, translation and the mouse with its wheel.
func (d *ps2Rig) setUp() *ps2Rig {
	d.t.Helper()
	d.command(0x60, 0x47)
	d.talks(true, "\xf3\xc8\xf3\x64\xf3\x50\xf2\xf4", "\xfa\xfa\xfa\xfa\xfa\xfa\xfa\x03\xfa")
	return d
}

// move has the guest go on on another host.
func (d *ps2Rig) move() *ps2Rig {
	d.t.Helper()
	to, state := newPS2Rig(d.t), d.Save(d.ps2)
	for n := range state {
		if to.Restore(to.ps2, state[:n]) == nil {
			d.t.Fatalf("%d of %d bytes were taken", n, len(state))
		}
	}
	if err := to.Restore(to.ps2, state); err != nil || !bytes.Equal(to.Save(to.ps2), state) {
		d.t.Fatalf("a restore changes the state: %v", err)
	}
	to.Activate(d.t, to.ps2)
	to.given = d.given
	return to
}

// The steps are those of EDK2's Ps2KeyboardDxe.
func TestFirmwareFindsTheKeyboard(t *testing.T) {
	d := newPS2Rig(t)
	if status := d.In(portKeyboardStatus, 1); status != keyboardUnlocked {
		t.Errorf("status %#x at power-on", status)
	}
	d.command(0xad)
	d.command(0xa7)
	d.command(0xaa)
	d.receives("self-test", "\x55", "")
	d.command(0x60, 0x67)
	d.command(0xab)
	d.receives("test of the interface", "\x00", "")
	d.talks(false, "\xf4\xff\xf0\x02\xf4\xed\x04", "\xfa\xfa\xaa\xfa\xfa\xfa\xfa\xfa")
	if !d.ps2.CapsLock() {
		t.Error("the light of Caps Lock is off")
	}
	d.give(event{Key: 0x01, DX: 5, Buttons: display.Left})
	d.receives("Esc, beside a mouse that nobody has switched on", "\x01\x81", "")
}

// The steps are those of Linux's i8042, atkbd and psmouse.
func TestLinuxFindsKeyboardAndMouse(t *testing.T) {
	d := newPS2Rig(t)
	d.command(0x60, 0x74)
	for _, c := range []struct{ command, config byte }{{0xa8, 0x54}, {0xa7, 0x74}} {
		d.command(c.command)
		d.command(0x20)
		d.receives("the mouse's port is switched", string([]byte{c.config}), "")
	}
	d.command(0xd3, 0xf0)
	d.receives("the probe for a multiplexer finds none", "", "\xf0")
	d.command(0x60, 0x56)
	d.command(0xd3, 0xa5)
	if d.edges[platform.MouseIRQ] != 1 || d.edges[platform.KeyboardIRQ] != 0 {
		t.Errorf("the test of the mouse's interrupt: %v", d.edges)
	}
	d.receives("its byte", "", "\xa5")
	d.command(0x60, 0x47)
	d.talks(false, "\xf2\xf0\x00\xf5\xed\x00\xf3\x00\xf4\xee\x71", "\xfa\xab\x41\xfa\xfa\x41\xfa\xfa\xfa\xfa\xfa\xfa\xee\xfe")
	d.talks(true, "\xf2\xf6\xe8\x00\xe7\xe9\xe1\xff", "\xfa\x00\xfa\xfa\xfa\xfa\xfa\x10\x00\x64\xfe\xfa\xaa\x00")
	d.talks(true, "\xf4", "\xfa")
	d.give(event{DX: -3, DY: -4, Wheel: 1})
	d.receives("without its wheel", "", "\x18\xfd\x04")
	d.setUp()
	d.give(event{DX: 200, DY: 1, Wheel: -1, Buttons: display.Right})
	d.receives("with it", "", "\x2a\x7f\xff\xff\x0a\x49\x00\x00")
}

func TestScanCodes(t *testing.T) {
	for name, c := range map[string]struct {
		event      event
		set1, set2 string
	}{
		"a":            {event{Key: 0x1e}, "\x1e\x9e", "\x1c\xf0\x1c"},
		"F7":           {event{Key: display.Named("f7")}, "\x41\xc1", "\x83\xf0\x83"},
		"< of Europe":  {event{Key: 0x56}, "\x56\xd6", "\x61\xf0\x61"},
		"yen of Japan": {event{Key: 0x7d}, "\x7d\xfd", "\x6a\xf0\x6a"},
		"AltGr-Q":      {event{Hold: display.RightAlt, Key: 0x10}, "\xe0\x38\x10\x90\xe0\xb8", "\xe0\x11\x15\xf0\x15\xe0\xf0\x11"},
		"Windows":      {event{Hold: display.LeftWindows}, "\xe0\x5b\xe0\xdb", "\xe0\x1f\xe0\xf0\x1f"},
		"Ctrl-Alt-Del": {event{Hold: display.LeftCtrl | display.LeftAlt, Key: display.Named("del")}, "\x1d\x38\xe0\x53\xe0\xd3\x9d\xb8", "\x14\x11\xe0\x71\xe0\xf0\x71\xf0\x14\xf0\x11"},
		"Pause":        {event{Key: display.Pause}, "\xe1\x1d\x45\xe1\x9d\xc5", "\xe1\x14\x77\xe1\xf0\x14\xf0\x77"},
		"Print":        {event{Key: display.SysRq}, "\xe0\x37\xe0\xb7", "\xe0\x7c\xe0\xf0\x7c"},
		"Alt-SysRq":    {event{Hold: display.LeftAlt, Key: display.Print}, "\x38\x54\xd4\xb8", "\x11\x84\xf0\x84\xf0\x11"},
	} {
		for config, want := range map[byte]string{0x45: c.set1, 0x05: c.set2} {
			d := newPS2Rig(t)
			d.command(0x60, config)
			d.give(c.event)
			d.give(event{})
			if d.receives(name, want, ""); d.edges[platform.KeyboardIRQ] != len(want) || d.Lines[platform.KeyboardIRQ] {
				t.Errorf("%s: %v interrupts for %d bytes", name, d.edges, len(want))
			}
		}
	}
}

func TestNoKeyIsLostUnnoticed(t *testing.T) {
	d := newPS2Rig(t).setUp()
	d.give(event{Key: 0x1e})
	d.command(0x20)
	d.receives("the controller answers while a key waits", "\x47\x1e\x9e", "")
	d.command(0xad)
	d.give(event{Key: 0x1e})
	d.receives("the port is off", "", "")
	d.command(0xae)
	d.receives("and on again", "\x1e\x9e", "")

	for range keyboardBufferBytes / 2 {
		d.give(event{Hold: display.LeftShift, Key: 0x1e})
	}
	if err := d.offer(1, d.given+1, event{Key: 0x1f}); !errors.Is(err, display.ErrBusy) {
		t.Errorf("a key for which there is no space: %v", err)
	}
	d.Do(d.ps2.LetGo)
	d.receives("there is space for a release", "\x2a"+string(bytes.Repeat([]byte("\x1e\x9e"), keyboardBufferBytes/2))+"\xaa", "")
	d.give(event{Key: 0x1f})
	d.receives("the key is given again", "\x1f\x9f", "")

	d.talks(false, "\xf5", "\xfa")
	if err := d.offer(1, d.given+1, event{Key: 0x1f}); !errors.Is(err, display.ErrOff) {
		t.Errorf("a key while scanning is off: %v", err)
	}
}

func TestAnUnreadMouseKeepsNoKeyWaiting(t *testing.T) {
	d := newPS2Rig(t).setUp()
	d.command(0xa7)
	for range 100 {
		d.give(event{DX: display.MaxMotion, Buttons: display.Left})
	}
	d.give(event{Key: 0x1e})
	d.command(0xa8)
	if keys, packets := d.drain(); string(keys) != "\x1e\x9e" || len(packets) > maxPS2QueueBytes || !bytes.HasSuffix(packets, []byte("\x08\x00\x00\x00")) {
		t.Errorf("keys % x, and %d bytes of the mouse that end with % x", keys, len(packets), packets[len(packets)-4:])
	}
}

func TestInputThroughAFailover(t *testing.T) {
	d := newPS2Rig(t).setUp()
	held := event{Hold: display.RightCtrl, Key: 0x1e, Buttons: display.Left}
	d.give(held)
	d.In(portKeyboardData, 1) // the first byte of Ctrl
	d = d.move()
	if !d.Lines[platform.KeyboardIRQ] {
		t.Error("the byte that waits has no interrupt")
	}
	if err := d.offer(1, d.given, held); err != nil {
		t.Fatal(err)
	}
	d.receives("what is sent again counts once", "\x1d\x1e\x9e", "\x09\x00\x00\x00")
	d.Do(d.ps2.LetGo)
	d.receives("the new host knows what is down", "\xe0\x9d", "\x08\x00\x00\x00")
	d.Do(d.ps2.LetGo)
	d.receives("and releases it once", "", "")

	d.Do(d.ps2.Reset)
	for viewer := range uint64(maxViewers - 1) {
		_ = d.offer(2+viewer, 1, event{})
	}
	_ = d.offer(1, d.given, held)
	d.receives("after a reset, and beside other viewers", "", "")
	_ = d.offer(99, 1, event{Key: 0x1e})
	d.move().receives("one viewer more than are kept", "\x1e\x9e", "")
}

func TestTheControllerResetsTheMachine(t *testing.T) {
	d := newPS2Rig(t)
	d.command(0xff)
	d.command(0xd1, 0xdf)
	if d.command(0xfe); len(d.Power) != 1 || d.Power[0] != platform.Reset {
		t.Errorf("power events %v", d.Power)
	}
}

// FuzzPS2 begins with any state that is taken, and plays accesses and events of three bytes each.
func FuzzPS2(f *testing.F) {
	d := newPS2Rig(f).setUp()
	d.give(event{Hold: 0xff, Key: display.Pause, DX: 300})
	f.Add(d.Save(d.ps2), []byte{0, 0, 0, 1, 0xf0, 0, 1, 0, 0, 2, 0xd4, 0, 1, 0xeb, 0, 3, 0x1e, 0x55, 4, 0x80, 7, 5, 0, 0})
	f.Add([]byte{}, []byte{2, 0x60, 0, 1, 3, 0, 3, 0xc6, 1, 0, 0, 0, 6, 0, 0})
	f.Fuzz(func(t *testing.T, state, ops []byte) {
		d := newPS2Rig(t)
		_ = d.Restore(d.ps2, state)
		d.Activate(t, d.ps2)
		for ; len(ops) >= 3; ops = ops[3:] {
			d.given++
			switch e := (event{Key: display.Key(ops[1]), Hold: display.Modifiers(ops[2])}); ops[0] % 7 {
			case 0:
				d.In(portKeyboardData, 1)
			case 1:
				d.Out(portKeyboardData, 1, uint32(ops[1]))
			case 2:
				d.command(ops[1])
			case 3:
				if e.Check() == nil {
					_ = d.offer(uint64(ops[0]), d.given, e)
				}
			case 4:
				_ = d.offer(uint64(ops[0]), d.given, event{DX: 16 * int16(int8(ops[1])), Buttons: display.Buttons(ops[2] & 7)})
			case 5:
				d.Do(d.ps2.LetGo)
			case 6:
				d.Do(d.ps2.Reset)
			}
		}
		state = d.Save(d.ps2)
		if err := d.Restore(d.ps2, state); err != nil || !bytes.Equal(d.Save(d.ps2), state) {
			t.Fatalf("a state of its own is refused or changed: %v", err)
		}
		if d.drain(); d.Lines[platform.KeyboardIRQ] || d.Lines[platform.MouseIRQ] {
			t.Fatal("an interrupt without a byte")
		}
	})
}
