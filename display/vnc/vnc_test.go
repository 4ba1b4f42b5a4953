package vnc

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/binary"
	"image"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
)

type event = display.Event

// viewer is one that takes the server's own format, unpacked.
type viewer struct {
	*testing.T
	net.Conn
	m        *displaytest.Machine
	way      *displaytest.Proxy
	notices  chan string
	over     chan error
	frame    *image.RGBA
	received []int32 // encodings of rectangles without pixels
}

func connect(t *testing.T, version string) *viewer {
	t.Helper()
	mine, theirs := net.Pipe()
	v := &viewer{T: t, Conn: mine, m: &displaytest.Machine{}, way: &displaytest.Proxy{}, notices: make(chan string, 100), over: make(chan error, 1)}
	t.Cleanup(func() { mine.Close() })
	v.m.Show(displaytest.Pattern(100, 70, 0))
	s := Server{Source: v.way.SetTarget(display.NewMonitor(v.m, display.Unprotected)), Name: "g", Notify: func(text string) { v.notices <- text }}
	go func() { v.over <- s.serve(t.Context(), theirs) }()
	v.expect("RFB 003.008\n")
	if v.send([]byte(version)); version == "RFB 003.003\n" {
		v.expect("\x00\x00\x00\x01")
	} else {
		v.expect("\x01\x01")
		v.send(byte(1))
	}
	if version == "RFB 003.008\n" {
		v.expect("\x00\x00\x00\x00")
	}
	v.send(byte(1))
	v.expect("\x00\x64\x00\x46" + "\x20\x18\x00\x01\x00\xff\x00\xff\x00\xff\x10\x08\x00\x00\x00\x00" + "\x00\x00\x00\x01g")
	v.frame = image.NewRGBA(image.Rect(0, 0, 100, 70))
	return v
}

func (v *viewer) send(all ...any) {
	v.Helper()
	for _, x := range all {
		if err := binary.Write(v, binary.BigEndian, x); err != nil {
			v.Fatal(err)
		}
	}
}

func (v *viewer) receive(x any) {
	v.Helper()
	if err := binary.Read(v, binary.BigEndian, x); err != nil {
		v.Fatal(err)
	}
}

func (v *viewer) expect(want string) {
	v.Helper()
	b := make([]byte, len(want))
	if v.receive(b); string(b) != want {
		v.Fatalf("the server sends % x, not % x", b, want)
	}
}

func (v *viewer) can(encodings ...int32) {
	v.send([]byte{setEncodings, 0}, uint16(len(encodings)), encodings)
}

// update asks for one, and takes it.
func (v *viewer) update(incremental bool) {
	v.Helper()
	v.send(byte(updateRequest), incremental, []uint16{0, 0, 0xffff, 0xffff})
	v.expect("\x00\x00")
	var n uint16
	for v.receive(&n); n > 0; n-- {
		var r struct {
			X, Y, W, H uint16
			Encoding   int32
		}
		if v.receive(&r); r.Encoding == resizes {
			v.frame = image.NewRGBA(image.Rect(0, 0, int(r.W), int(r.H)))
		}
		if r.Encoding != encodingRaw {
			v.received = append(v.received, r.Encoding)
			continue
		}
		b := make([]byte, 4*int(r.W)*int(r.H))
		v.receive(b)
		for i := range len(b) / 4 {
			copy(v.frame.Pix[v.frame.PixOffset(int(r.X)+i%int(r.W), int(r.Y)+i/int(r.W)):], []byte{b[4*i+2], b[4*i+1], b[4*i], 255})
		}
	}
}

func (v *viewer) sees(want *image.RGBA) {
	v.Helper()
	if !reflect.DeepEqual(v.frame, want) {
		v.Fatalf("a different frame, of %v", v.frame.Rect)
	}
}

func (v *viewer) place(k display.Key, down uint16) {
	v.send([]byte{qemuMessage, 0}, down, uint32('?'), uint32(k))
}

func TestAViewerOutlivesTheGuestsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := connect(t, "RFB 003.008\n")
		v.can(encodingRaw, encodingZRLE, resizes, encodingExtendedKey)
		v.update(false)
		v.sees(displaytest.Pattern(100, 70, 0))
		larger := displaytest.Pattern(130, 80, 1)
		v.m.Show(larger)
		v.update(true)
		v.update(true)
		if v.sees(larger); !slices.Equal(v.received, []int32{encodingExtendedKey, resizes}) {
			t.Errorf("it has received %v", v.received)
		}

		v.way.SetTarget(nil)
		v.place(0x56, 1)
		v.place(0x56, 0)
		v.update(true)
		if notices := <-v.notices; v.frame.Pix[2] != larger.Pix[2]/3 || !strings.Contains(notices, "the screen is temporarily unavailable") {
			t.Errorf("the old frame is not dimmed, or the notice is %q", notices)
		}
		v.way.DropReplies(1)
		v.way.SetTarget(display.NewMonitor(v.m, display.Unprotected))
		v.update(true)
		v.sees(larger)
		time.Sleep(time.Second)
		v.m.Expect(t, event{Key: 0x56})

		v.m.Refuse(display.ErrOff)
		v.place(0x1e, 1)
		v.expect("\x02") // the bell
		v.m.Refuse(nil)
		v.place(display.Extended|0x38, 1)
		v.Close()
		<-v.over
		v.m.Expect(t, event{Hold: display.RightAlt}, event{})
	})
}

func TestOldViewers(t *testing.T) {
	for _, version := range []string{"RFB 003.003\n", "RFB 003.007\n"} {
		synctest.Test(t, func(t *testing.T) {
			v := connect(t, version)
			v.send([]byte{cutText, 0, 0, 0}, uint32(5), []byte("hello"))
			v.update(false)
			v.m.Show(displaytest.Pattern(130, 80, 1))
			v.update(true)
			v.sees(displaytest.Pattern(100, 70, 1)) // what fits
			v.send([]byte{setPixelFormat, 0, 0, 0, 8, 8, 0, 0}, make([]byte, 12))
			if err := <-v.over; err == nil || !strings.Contains(err.Error(), "full colour") {
				t.Errorf("one that wants a palette: %v", err)
			}
		})
	}
}

func TestPixelFormats(t *testing.T) {
	p := &image.RGBA{Pix: []byte{0xff, 0x84, 0x10, 0xff}, Stride: 4, Rect: image.Rect(0, 0, 1, 1)}
	full := native.maxValue
	for name, c := range map[string]struct {
		format    format
		raw, zrle string
	}{
		"its own":            {native, "\x10\x84\xff\x00", "\x10\x84\xff"},
		"big-endian":         {format{32, 24, true, full, [3]byte{16, 8, 0}}, "\x00\xff\x84\x10", "\xff\x84\x10"},
		"in the upper bytes": {format{32, 24, false, full, [3]byte{8, 16, 24}}, "\x00\xff\x84\x10", "\xff\x84\x10"},
		"a depth of 32":      {format{32, 32, false, full, [3]byte{16, 8, 0}}, "\x10\x84\xff\x00", "\x10\x84\xff\x00"},
		"565":                {format{16, 16, false, [3]uint16{31, 63, 31}, [3]byte{11, 5, 0}}, "\x22\xfc", "\x22\xfc"},
		"233":                {format{8, 8, false, [3]uint16{7, 7, 3}, [3]byte{0, 3, 6}}, "\x27", "\x27"},
	} {
		r, err := zlib.NewReader(bytes.NewReader((&updates{format: c.format}).pack(nil, p, p.Rect)[4:]))
		if err != nil {
			t.Fatal(err)
		}
		tile, _ := io.ReadAll(r) // the stream has no end
		if raw := c.format.pixels(nil, p, p.Rect, false); string(raw) != c.raw || string(tile) != "\x00"+c.zrle {
			t.Errorf("%s: % x, and in ZRLE % x", name, raw, tile)
		}
	}
}

// Viewers that don't send key positions have applied their own layout, whichever that is.
func TestKeysByTheirMeaning(t *testing.T) {
	const shift, altGr, capsLock = 0xffe1, 0xfe03, 0xffe5
	shifted := event{Hold: display.LeftShift}
	for name, c := range map[string]struct {
		down     []uint32
		capsLock bool
		want     []event
	}{
		"A":                      {[]uint32{shift, 'A'}, false, []event{shifted, {Hold: display.LeftShift, Key: 0x1e}}},
		"A by Caps Lock":         {[]uint32{capsLock, 'A'}, false, []event{{Hold: display.LeftShift, Key: 0x1e}, {}}},
		"A by that of the guest": {[]uint32{'A', '1'}, true, []event{{Key: 0x1e}, {Key: 0x02}}},
		"a German /":             {[]uint32{shift, '/'}, false, []event{shifted, {Key: 0x35}, shifted}},
		"a German @":             {[]uint32{altGr, '@'}, false, []event{{Hold: display.RightAlt}, {Hold: display.LeftShift, Key: 0x03}, {Hold: display.RightAlt}}},
		"F10 and the keypad's 0": {[]uint32{0xffc7, 0xffb0}, false, []event{{Key: 0x44}, {Key: 0x0b}}},
		"what America lacks":     {[]uint32{0xfc, 0x10020ac, 0}, false, nil},
	} {
		var h inputState
		var got []event
		for _, symbol := range c.down {
			got = append(got, h.keysym(symbol, true, c.capsLock)...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestPointer(t *testing.T) {
	var h inputState
	got := slices.Concat(
		h.pointer(0, image.Pt(300, 300), false), h.pointer(2, image.Pt(310, 295), false), h.pointer(16, image.Pt(310, 295), false),
		h.pointer(0, image.Pt(310, 295), true), h.pointer(0, image.Pt(0x7fff-2, 0x7fff+3), true))
	if want := []event{{DX: 10, DY: -5}, {Buttons: display.Middle}, {Wheel: 1}, {DX: -2, DY: 3}}; !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}

// checked is a screen that takes only input that makes sense.
type checked struct {
	display.Source
	t *testing.T
}

func (c checked) SendInput(_ context.Context, in display.Input) error {
	if err := in.Check(); err != nil {
		c.t.Error(err)
	}
	return nil
}

func FuzzViewer(f *testing.F) {
	f.Add([]byte("RFB 003.008\n\x01\x01" + "\x02\x00\x00\x02\x00\x00\x00\x10\xff\xff\xfe\xff" + "\x00\x00\x00\x00\x10\x10\x01\x01\x00\x1f\x00\x3f\x00\x1f\x0b\x05\xff\x00\x00\x00" +
		"\x03\x00\xff\xff\x00\x00\xff\xff\x00\x09" + "\x03\x00\x00\x00\x00\x00\x00\x05\x00\x05" + "\x05\x19\x7f\xff\x00\x00" + "\xff\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x60"))
	f.Add([]byte("RFB 003.003\n\x00\x04\x01\x00\x00\x00\x00\x00\x41\x06\x00\x00\x00\xff\xff\xff\xff"))
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, input []byte) {
		synctest.Test(t, func(t *testing.T) {
			m := &displaytest.Machine{}
			m.Show(displaytest.Pattern(70, 9, 0))
			mine, theirs := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, mine) }()
			go func() { _, _ = mine.Write(input); synctest.Wait(); mine.Close() }()
			s := Server{Source: checked{display.NewMonitor(m, display.Unprotected), t}, Notify: func(string) {}}
			if s.serve(t.Context(), theirs) == nil {
				t.Error("the connection has ended without a reason")
			}
		})
	})
}
