package firmware

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Ports of a colour VGA, and the registers of its CRT controller that locate the text.
const (
	portCRTC      = 0x3d4 // index, then data
	portVGAStatus = 0x3da
	vgaRetrace    = 0x09

	crtcLastColumn  = 0x01
	crtcOverflow    = 0x07 // bits 1 and 6 are bits 8 and 9 of crtcLastLine
	crtcCellHeight  = 0x09
	crtcCursorStart = 0x0a
	crtcStart       = 0x0c // two registers, high byte first; counts cells
	crtcCursor      = 0x0e // the same
	crtcLastLine    = 0x12
	crtcStride      = 0x13 // in pairs of cells
	cursorOff       = 1 << 5
)

// Addresses in the first MiB.
const (
	fontVector    = 4 * 0x43 // the VGA BIOS points this interrupt vector at its font
	biosVideoMode = 0x449
	textMode      = 3
	textBase      = 0xb_8000
	textCells     = 16 << 10 // each a character and its colours

	glyphWidth, glyphHeight = 8, 16
)

// CRTC is the registers of the CRT controller.
type CRTC [0x19]byte

// crtcPowerOn is 80 by 25 cells.
var crtcPowerOn = CRTC{crtcLastColumn: 79, crtcOverflow: 1 << 1, crtcCellHeight: glyphHeight - 1, crtcCursorStart: 13, crtcLastLine: 399 & 0xff, crtcStride: 40}

// TextMode is the minimal VGA needed to show text that a guest writes directly to video memory, as Linux's console and
// the Windows boot manager do. That memory is ordinary RAM. Output through the VGA BIOS is drawn on the Framebuffer
// instead.
type TextMode struct {
	index   byte
	crtc    CRTC
	retrace bool
}

// NewTextMode maps the ports.
func NewTextMode(p platform.Platform) (*TextMode, error) {
	t := &TextMode{crtc: crtcPowerOn}
	if err := p.Ports().Map(portCRTC, portVGAStatus-portCRTC+1, (*vgaPorts)(t)); err != nil {
		return nil, fmt.Errorf("map the VGA's ports: %w", err)
	}
	return t, nil
}

// CRTC returns a copy of the registers, which can be used without the device lock.
func (t *TextMode) CRTC() CRTC { return t.crtc }

type vgaPorts TextMode

func (t *vgaPorts) Read(off uint64, data []byte) {
	for i := range data {
		data[i] = 0
		switch port := portCRTC + int(off) + i; {
		case port == portCRTC:
			data[i] = t.index
		case port == portCRTC+1 && int(t.index) < len(t.crtc):
			data[i] = t.crtc[t.index]
		case port == portVGAStatus: // software polls for either edge
			if t.retrace = !t.retrace; t.retrace {
				data[i] = vgaRetrace
			}
		}
	}
}

func (t *vgaPorts) Write(off uint64, data []byte) {
	for i, v := range data {
		switch port := portCRTC + int(off) + i; {
		case port == portCRTC:
			t.index = v
		case port == portCRTC+1 && int(t.index) < len(t.crtc):
			t.crtc[t.index] = v
		}
	}
}

// Reset implements platform.Resetter.
func (t *TextMode) Reset() { *t = TextMode{crtc: crtcPowerOn} }

// StateID implements platform.Stateful.
func (t *TextMode) StateID() string { return "vga-text" }

// StateVersion implements platform.Stateful.
func (t *TextMode) StateVersion() uint16 { return 1 }

// SaveState appends the index, the registers and the retrace bit.
func (t *TextMode) SaveState(b []byte) []byte {
	return codec.AppendBool(append(append(b, t.index), t.crtc[:]...), t.retrace)
}

// RestoreState implements platform.Stateful.
func (t *TextMode) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	s := TextMode{index: r.U8()}
	r.ReadInto(s.crtc[:])
	s.retrace = r.Bool()
	if err := r.Done(); err != nil {
		return err
	}
	*t = s
	return nil
}

// textColours are the 16 colours of a VGA, as 0xRRGGBB.
var textColours = [16]uint32{
	0x000000, 0x0000aa, 0x00aa00, 0x00aaaa, 0xaa0000, 0xaa00aa, 0xaa5500, 0xaaaaaa,
	0x555555, 0x5555ff, 0x55ff55, 0x55ffff, 0xff5555, 0xff55ff, 0xffff55, 0xffffff,
}

// Draw renders the text in video memory. It leaves the frame alone and returns false if the VGA BIOS has set a graphics
// mode, or if no character is visible. ram reads whole pages of guest memory, which is untrusted.
func (c CRTC) Draw(ram io.ReaderAt, f *display.Frame) (drawn bool, err error) {
	le := binary.LittleEndian
	low, cells := make([]byte, memory.PageSize), make([]byte, 2*textCells)
	if _, err := ram.ReadAt(low, 0); err != nil || low[biosVideoMode] != textMode {
		return false, err
	}
	if _, err := ram.ReadAt(cells, textBase); err != nil {
		return false, err
	}
	lines := int(c[crtcLastLine]) + int(c[crtcOverflow]>>1&1)<<8 + int(c[crtcOverflow]>>6&1)<<9 + 1
	columns := min(int(c[crtcLastColumn])+1, display.MaxWidth/glyphWidth)
	rows := min(lines/(int(c[crtcCellHeight]&0x1f)+1), display.MaxHeight/glyphHeight)
	start, cursor := int(binary.BigEndian.Uint16(c[crtcStart:])), int(binary.BigEndian.Uint16(c[crtcCursor:]))
	cell := func(i int) int { return (start + i/columns*2*int(c[crtcStride]) + i%columns) % textCells }
	for i := 0; i < rows*columns && !drawn; i++ {
		drawn = cells[2*cell(i)]&^' ' != 0
	}
	fontAt := int64(le.Uint16(low[fontVector+2:]))<<4 + int64(le.Uint16(low[fontVector:]))
	if !drawn || fontAt < shadowBase || fontAt >= 1<<20-memory.PageSize {
		return false, nil
	}
	font := make([]byte, 2*memory.PageSize) // 256 glyphs fill a page
	if _, err := ram.ReadAt(font, fontAt&^(memory.PageSize-1)); err != nil {
		return false, err
	}
	font = font[fontAt%memory.PageSize:]

	f.Width, f.Height = columns*glyphWidth, rows*glyphHeight
	f.Pixels = slices.Grow(f.Pixels[:0], 4*f.Width*f.Height)[:4*f.Width*f.Height]
	for i := range rows * columns {
		at := cell(i)
		glyph, colours := font[glyphHeight*int(cells[2*at]):][:glyphHeight], cells[2*at+1]
		pens := [2]uint32{textColours[colours>>4&7], textColours[colours&15]} // bit 7 would blink
		for y, bits := range glyph {
			if at == cursor && y >= glyphHeight-2 && c[crtcCursorStart]&cursorOff == 0 {
				bits = 0xff
			}
			line := f.Pixels[4*((i/columns*glyphHeight+y)*f.Width+i%columns*glyphWidth):]
			for x := range glyphWidth {
				le.PutUint32(line[4*x:], pens[bits>>(7-x)&1])
			}
		}
	}
	return true, nil
}
