package vnc

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"slices"
)

// Rectangle encodings. The negative ones are pseudo-encodings, which announce a viewer's capabilities.
const (
	encodingRaw           = 0
	encodingZRLE          = 16
	resizes               = -223
	encodingPointerMotion = -257 // QEMU's pointer motion change
	encodingExtendedKey   = -258 // QEMU's extended key event

	zrleTile      = 64
	maxDirtyRects = 32 // more are merged into one
)

// format is a viewer's pixel format (RFC 6143, 7.4).
type format struct {
	bits, depth byte
	big         bool
	maxValue    [3]uint16 // of red, green and blue
	shift       [3]byte
}

var native = format{bits: 32, depth: 24, maxValue: [3]uint16{255, 255, 255}, shift: [3]byte{16, 8, 0}}

// append appends the wire form of a little-endian format.
func (f format) append(b []byte) []byte {
	b = append(b, f.bits, f.depth, 0, 1)
	for _, maxValue := range f.maxValue {
		b = binary.BigEndian.AppendUint16(b, maxValue)
	}
	return append(append(b, f.shift[:]...), 0, 0, 0)
}

func parseFormat(b []byte) (format, error) {
	f := format{bits: b[0], depth: b[1], big: b[2] != 0, shift: [3]byte(b[10:])}
	if b[3] == 0 {
		return f, errors.New("it requests a palette: set it to full colour")
	}
	for i := range f.maxValue {
		f.maxValue[i] = binary.BigEndian.Uint16(b[4+2*i:])
	}
	if f.bits != 8 && f.bits != 16 && f.bits != 32 {
		return f, fmt.Errorf("it requests %d bits per pixel: 8, 16 and 32 are supported", f.bits)
	}
	return f, nil
}

// used returns the range of a pixel's bytes that is sent, counted from the lowest. ZRLE omits a byte without colour
// bits.
func (f format) used(zrle bool) (from, to int) {
	all := f.value([]byte{255, 255, 255})
	low, high := all>>24 == 0, all&0xff == 0
	switch {
	case !zrle || f.bits != 32 || f.depth > 24 || !low && !high:
		return 0, int(f.bits / 8)
	case low && (!high || !f.big):
		return 0, 3
	}
	return 1, 4
}

func (f format) value(rgb []byte) (v uint32) {
	for i, maxValue := range f.maxValue {
		v |= (uint32(rgb[i])*uint32(maxValue) + 127) / 255 << f.shift[i]
	}
	return v
}

// pixels appends a rectangle of a frame.
func (f format) pixels(b []byte, p *image.RGBA, r image.Rectangle, zrle bool) []byte {
	from, to := f.used(zrle)
	for y := r.Min.Y; y < r.Max.Y; y++ {
		for row := p.Pix[p.PixOffset(r.Min.X, y):][:4*r.Dx()]; len(row) > 0; row = row[4:] {
			v := f.value(row)
			for i := from; i < to; i++ {
				if f.big {
					b = append(b, byte(v>>(8*(from+to-1-i))))
				} else {
					b = append(b, byte(v>>(8*i)))
				}
			}
		}
	}
	return b
}

// updates tracks a viewer's dirty regions and its encoding preferences.
type updates struct {
	format    format
	size      image.Rectangle // the screen size that the viewer knows
	requested bool            // the viewer is waiting for an update
	dirty     []image.Rectangle
	accepts   []int32 // extensions not yet confirmed to the viewer

	zrle, resizes, relative bool

	packed bytes.Buffer
	zlib   *zlib.Writer // one stream for the whole connection
}

// applyEncodings applies the viewer's list of encodings.
func (u *updates) applyEncodings(list []byte) {
	var can []int32
	for ; len(list) > 0; list = list[4:] {
		can = append(can, int32(binary.BigEndian.Uint32(list)))
	}
	zrle, raw := slices.Index(can, encodingZRLE), slices.Index(can, encodingRaw)
	u.zrle = zrle >= 0 && (raw < 0 || zrle < raw)
	u.resizes, u.relative = slices.Contains(can, resizes), slices.Contains(can, encodingPointerMotion)
	u.accepts = slices.DeleteFunc([]int32{encodingPointerMotion, encodingExtendedKey}, func(e int32) bool { return !slices.Contains(can, e) })
}

// markDirty marks rectangles to be sent again.
func (u *updates) markDirty(all ...image.Rectangle) {
	for _, r := range all {
		if slices.ContainsFunc(u.dirty, r.In) {
			continue
		}
		u.dirty = append(slices.DeleteFunc(u.dirty, func(s image.Rectangle) bool { return s.In(r) }), r)
		if len(u.dirty) > maxDirtyRects {
			for _, s := range u.dirty {
				r = r.Union(s)
			}
			u.dirty = append(u.dirty[:0], r)
		}
	}
}

// update returns the next update message, or nil if none is due. A viewer that can't resize gets the part that fits.
func (u *updates) update(p *image.RGBA) []byte {
	if !u.requested {
		return nil
	}
	be := binary.BigEndian
	b, n := make([]byte, 4), uint16(0)
	head := func(r image.Rectangle, encoding int32) {
		for _, v := range []int{r.Min.X, r.Min.Y, r.Dx(), r.Dy()} {
			b = be.AppendUint16(b, uint16(v))
		}
		b, n = be.AppendUint32(b, uint32(encoding)), n+1
	}
	for _, e := range u.accepts {
		head(u.size, e) // x = 0 selects relative motion
	}
	u.accepts = nil
	if u.resizes && u.size != p.Rect {
		u.size, u.dirty = p.Rect, []image.Rectangle{p.Rect}
		head(u.size, resizes) // must be last in an update
	} else {
		for _, r := range u.dirty {
			switch r = r.Intersect(u.size).Intersect(p.Rect); {
			case r.Empty():
			case u.zrle:
				head(r, encodingZRLE)
				b = u.pack(b, p, r)
			default:
				head(r, encodingRaw)
				b = u.format.pixels(b, p, r, false)
			}
		}
		u.dirty = nil
	}
	if n == 0 {
		return nil
	}
	u.requested = false
	be.PutUint16(b[2:], n)
	return b
}

// pack appends a rectangle in ZRLE. Raw tiles are enough, because zlib compresses the runs.
func (u *updates) pack(b []byte, p *image.RGBA, r image.Rectangle) []byte {
	if u.zlib == nil {
		u.zlib, _ = zlib.NewWriterLevel(&u.packed, zlib.BestSpeed) // the level is valid
	}
	var tile []byte
	for y := r.Min.Y; y < r.Max.Y; y += zrleTile {
		for x := r.Min.X; x < r.Max.X; x += zrleTile {
			tile = u.format.pixels(append(tile[:0], 0), p, image.Rect(x, y, x+zrleTile, y+zrleTile).Intersect(r), true)
			_, _ = u.zlib.Write(tile) // can't fail: it writes to memory
		}
	}
	_ = u.zlib.Flush()
	b = append(binary.BigEndian.AppendUint32(b, uint32(u.packed.Len())), u.packed.Bytes()...)
	u.packed.Reset()
	return b
}
