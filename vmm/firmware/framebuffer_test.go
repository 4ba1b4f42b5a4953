package firmware

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"testing"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

// writes has the guest write into an item, behind so many of its bytes, and reports whether that was taken.
func writes(t testing.TB, m *platformtest.Machine, key uint16, skip uint32, data []byte) bool {
	t.Helper()
	const request, from = 0x1000, 0x2000
	be, result := binary.BigEndian, make([]byte, 4)
	for _, r := range [][2]uint32{{uint32(key)<<16 | dmaSelect | dmaSkip, skip}, {dmaWrite, uint32(len(data))}} {
		if m.RAM().Write(from, data) != nil || m.RAM().Write(request, be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, r[0]), r[1]), from)) != nil {
			t.Skip("too much for the guest's memory")
		}
		m.Out(cfgPort+cfgDMALow, 4, bits.ReverseBytes32(request))
	}
	return m.RAM().Read(request, result) == nil && be.Uint32(result) == 0
}

func modeFile(format, width, height, stride uint32) []byte {
	b := binary.BigEndian.AppendUint64(nil, 0x7e00_0000)
	for _, v := range []uint32{format, 0, width, height, stride} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// The steps are those of EDK2's QemuRamfbDxe.
func TestFirmwareSetsAMode(t *testing.T) {
	m, c := newConfig(t, text("opt/one", "first"))
	if writes(t, m, keySignature, 0, []byte("x")) || read(m, keyBootMenu, 1)[0] != 0 {
		t.Error("without a screen the guest can write, or the firmware waits for a key")
	}
	f := &Framebuffer{}
	f.Attach(c)
	entry := read(m, keyDirectory, 4+2*64)[4+64:]
	if !bytes.HasPrefix(entry[8:], []byte("etc/ramfb\x00")) || binary.BigEndian.Uint32(entry) != 28 || read(m, keyBootMenu, 1)[0] != 1 {
		t.Fatalf("the file is %q, or the firmware waits for no key", entry)
	}
	key, good := binary.BigEndian.Uint16(entry[4:]), modeFile(formatXRGB, 800, 600, 3200)
	if _, on := f.Mode(); on || !writes(t, m, key, 0, good) {
		t.Fatal("the screen is on before a mode is set, or that is refused")
	}
	if writes(t, m, key, 1, good) || writes(t, m, key, 1<<31, good[:1]) || writes(t, m, key-1, 0, good[:1]) {
		t.Error("the guest writes beyond the file, or into another one")
	}
	other := &Framebuffer{}
	if err := m.Restore(other, m.Save(f)); err != nil || m.Restore(other, good[1:]) == nil {
		t.Fatalf("its state is refused, or a short one is taken: %v", err)
	}
	if got, on := other.Mode(); !on || got != (Mode{0x7e00_0000, 800, 600, 3200}) {
		t.Errorf("after a failover: %+v", got)
	}
	for name, b := range map[string][]byte{
		"another format": modeFile(1, 800, 600, 3200), "no width": modeFile(formatXRGB, 0, 600, 0), "rows that overlap": modeFile(formatXRGB, 800, 600, 3196),
		"too high": modeFile(formatXRGB, 800, 1201, 0), "a width that wraps": modeFile(formatXRGB, 1<<30+1, 600, 4), "too wide": modeFile(formatXRGB, 1921, 600, 0),
	} {
		writes(t, m, key, 0, b)
		if _, on := f.Mode(); on {
			t.Errorf("%s is shown", name)
		}
	}
	other.Reset()
	if _, on := other.Mode(); on {
		t.Error("it is on after a reset")
	}
}

func FuzzFramebuffer(f *testing.F) {
	f.Add(uint16(keyFirstFile), uint32(0), modeFile(formatXRGB, 1024, 768, 0))
	f.Add(uint16(keyFirstFile), uint32(24), []byte{0, 0, 0, 1})
	f.Fuzz(func(t *testing.T, key uint16, skip uint32, data []byte) {
		m, c := newConfig(t)
		fb := &Framebuffer{}
		fb.Attach(c)
		writes(t, m, key, skip, data)
		if got, on := fb.Mode(); on && (got.Width > display.MaxWidth || got.Height*got.Stride > 4*display.MaxWidth*display.MaxHeight) {
			t.Fatalf("%+v", got)
		}
	})
}
