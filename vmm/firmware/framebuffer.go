package firmware

import (
	"encoding/binary"
	"slices"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

const (
	fileFramebuffer = "etc/ramfb"
	keyBootMenu     = 0x0e
	formatXRGB      = 0x34325258 // "XR24": four bytes a pixel, blue first
)

// Framebuffer is QEMU's ramfb: a framebuffer in guest RAM, which is mirrored like the rest of it. The firmware writes
// its address to a fw_cfg file, and operating systems keep drawing there without a driver.
type Framebuffer struct {
	// file has address u64, format u32, flags u32, width u32, height u32 and stride u32, all big-endian. It is
	// untrusted.
	file [28]byte
}

// Mode is the address and geometry of a framebuffer.
type Mode struct {
	Address               uint64
	Width, Height, Stride int // Stride is in bytes
}

// Attach adds the framebuffer to the configuration device. It also enables the boot menu, for whose key the firmware
// waits three seconds.
func (f *Framebuffer) Attach(c *Config) {
	c.writable = uint16(keyFirstFile + len(c.files))
	c.files = append(slices.Clone(c.files), File{fileFramebuffer, func() []byte { return f.file[:] }})
	c.items[c.writable] = c.files[len(c.files)-1].Data
	c.items[keyBootMenu] = func() []byte { return []byte{1, 0} }
}

// Mode returns the mode that the guest has set, and whether it is valid.
func (f *Framebuffer) Mode() (Mode, bool) {
	field := func(at int) int { return int(binary.BigEndian.Uint32(f.file[at:])) }
	m := Mode{Address: binary.BigEndian.Uint64(f.file[:]), Width: field(16), Height: field(20), Stride: field(24)}
	if m.Stride == 0 {
		m.Stride = 4 * m.Width
	}
	return m, field(8) == formatXRGB && m.Width > 0 && m.Height > 0 && m.Height <= display.MaxHeight && m.Stride >= 4*m.Width && m.Stride <= 4*display.MaxWidth
}

// Reset implements platform.Resetter.
func (f *Framebuffer) Reset() { clear(f.file[:]) }

// StateID implements platform.Stateful.
func (f *Framebuffer) StateID() string { return "ramfb" }

// StateVersion implements platform.Stateful.
func (f *Framebuffer) StateVersion() uint16 { return 1 }

// SaveState appends the file.
func (f *Framebuffer) SaveState(b []byte) []byte { return append(b, f.file[:]...) }

// RestoreState implements platform.Stateful.
func (f *Framebuffer) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	file := r.Take(len(f.file))
	if err := r.Done(); err != nil {
		return err
	}
	copy(f.file[:], file)
	return nil
}
