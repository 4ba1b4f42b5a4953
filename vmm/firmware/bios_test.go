package firmware

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

func readBIOS(t *testing.T, bios, vga string) (*Image, error) {
	t.Helper()
	dir := t.TempDir()
	biosPath, vgaPath := filepath.Join(dir, "bios"), filepath.Join(dir, "vga")
	if err := errors.Join(os.WriteFile(biosPath, []byte(bios), 0o600), os.WriteFile(vgaPath, []byte(vga), 0o600)); err != nil {
		t.Fatal(err)
	}
	return ReadBIOS(biosPath, vgaPath)
}

func TestReadBIOSRefusesOtherFiles(t *testing.T) {
	bios := strings.Repeat("b", biosSize)
	for _, c := range [][3]string{{bios[:128<<10], "\x55\xaa", "bios-256k.bin"}, {bios, "", "vgabios-ramfb.bin"}, {bios, "\x55\xaa" + bios, "vgabios-ramfb.bin"}} {
		if _, err := readBIOS(t, c[0], c[1]); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("files of %d and %d bytes: %v", len(c[0]), len(c[1]), err)
		}
	}
	if _, err := ReadBIOS("/nowhere", ""); !errors.Is(err, ErrNoBIOS) || !strings.Contains(err.Error(), "seabios") {
		t.Errorf("a missing file: %v", err)
	}
}

// A host without the package boots the BIOS that was mirrored to it.
func TestBIOSIsMirrored(t *testing.T) {
	bios, vga := strings.Repeat("bios", biosSize/4), "\x55\xaavga"
	i, err := readBIOS(t, bios, vga)
	if err != nil {
		t.Fatal(err)
	}
	m, first := newFlash(t, newFile())
	if err := first.PrepareBIOS(nil); !errors.Is(err, ErrNoBIOS) {
		t.Errorf("without any BIOS: %v", err)
	}
	if err := first.PrepareBIOS(i); err != nil {
		t.Fatal(err)
	}
	replica := newFile()
	mirror(m, replica.b)
	if !HoldsBIOS(replica) || Holds(replica) {
		t.Error("the mirrored file is not taken for a BIOS")
	}
	m, second := newFlash(t, replica)
	shadow := make([]byte, biosSize)
	if err := errors.Join(second.PrepareBIOS(nil), second.ShadowBIOS(m.RAM()), m.RAM().Read(0xc0000, shadow)); err != nil {
		t.Fatal(err)
	}
	if string(shadow) != bios || string(second.VGABIOS().Data()) != vga || !bytes.HasSuffix(second.Memory(), shadow) {
		t.Error("the second host has another BIOS")
	}
}

func TestBIOSReservesTheGenerationID(t *testing.T) {
	ram, err := memory.New(16 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	const page = 16<<20 - memory.PageSize
	le := binary.LittleEndian
	reserved := le.AppendUint32(le.AppendUint64(le.AppendUint64(nil, page), memory.PageSize), 2)
	for _, bios := range []bool{false, true} {
		m := Machine{RAM: ram, CPUs: 1, BIOS: bios, ECAM: func() (uint64, bool) { return 0xb000_0000, true }, HighWindow: func() (_, _ uint64) { return }}
		files := map[string][]byte{}
		for _, f := range m.Files() {
			files[f.Name] = f.Data()
		}
		for what, has := range map[string]bool{
			"a reserved page":       bytes.HasSuffix(files["etc/e820"], reserved),
			"its address in ACPI":   bytes.Contains(files[fileTables], le.AppendUint32([]byte{0x0c}, page)),
			"the longer PCI window": bytes.Contains(files[fileTables], le.AppendUint32(nil, platform.BIOSPCIMemoryEnd-1)),
		} {
			if has != bios {
				t.Errorf("BIOS %v: %s: %v", bios, what, has)
			}
		}
	}
}

// textMachine is in text mode, with a font in which every row of a glyph is the character's code.
func textMachine(t testing.TB) (*platformtest.Machine, *TextMode) {
	m, _ := newFlash(t, newFile())
	var text *TextMode
	var err error
	m.Do(func() { text, err = NewTextMode(m) })
	var font []byte
	for c := range 256 {
		font = append(font, bytes.Repeat([]byte{byte(c)}, glyphHeight)...)
	}
	if err := errors.Join(err, m.RAM().Write(0xc5123, font), m.RAM().Write(fontVector, []byte{0x23, 0x51, 0x00, 0xc0}), m.RAM().Write(biosVideoMode, []byte{textMode})); err != nil {
		t.Fatal(err)
	}
	return m, text
}

func TestTextInVideoMemory(t *testing.T) {
	m, text := textMachine(t)
	var f display.Frame
	draw := func() bool {
		t.Helper()
		drawn, err := text.CRTC().Draw(m.RAM(), &f)
		if err != nil {
			t.Fatal(err)
		}
		return drawn
	}
	pixel := func(x, y int) uint32 { return binary.LittleEndian.Uint32(f.Pixels[4*(y*f.Width+x):]) }
	set := func(register, v byte) { m.Out(portCRTC, 2, uint32(v)<<8|uint32(register)) }
	if m.RAM().Write(textBase, []byte(" \x07")); draw() {
		t.Error("blank video memory hides the framebuffer")
	}
	m.RAM().Write(textBase+2*(80+2), []byte{0x80, 0x1e}) // yellow on blue, in row 1 and column 2
	if !draw() || f.Width != 640 || f.Height != 400 || pixel(16, 16) != 0xffff55 || pixel(17, 16) != 0x0000aa || pixel(0, 15) != 0xaaaaaa || pixel(0, 13) != 0 {
		t.Fatalf("the character or the cursor is missing in a frame of %d by %d", f.Width, f.Height)
	}

	// Linux scrolls by the start address, and the replica shows the same.
	set(crtcStart+1, 80)
	state := text.SaveState(nil)
	if text.Reset(); text.CRTC() != crtcPowerOn || text.RestoreState(1, state[1:]) == nil || text.RestoreState(1, state) != nil {
		t.Fatal("the registers are not reset or restored")
	}
	if !draw() || pixel(16, 0) != 0xffff55 || m.In(portCRTC+1, 1) != 80 {
		t.Error("the text has not scrolled")
	}
	if first := m.In(portVGAStatus, 1); first == m.In(portVGAStatus, 1) {
		t.Error("a program would wait for the retrace for ever")
	}
	if m.RAM().Write(biosVideoMode, []byte{0xff}); draw() {
		t.Error("old text hides a graphics mode")
	}
}

func FuzzTextMode(f *testing.F) {
	f.Add(crtcPowerOn[:], uint32(0xc000_5123))
	f.Add(bytes.Repeat([]byte{0xff}, len(CRTC{})), uint32(0xf000_efff))
	f.Add([]byte{0, 0xff, 0, 0, 0, 0, 0, 0xff}, uint32(0xffff_ffff))
	m, text := textMachine(f)
	m.RAM().Write(textBase, bytes.Repeat([]byte{0xff}, 2*textCells))
	f.Fuzz(func(t *testing.T, registers []byte, font uint32) {
		text.Reset()
		for i, v := range registers {
			m.Out(portCRTC, 2, uint32(v)<<8|uint32(byte(i)))
		}
		m.RAM().Write(fontVector, binary.LittleEndian.AppendUint32(nil, font))
		var p display.Frame
		drawn, err := text.CRTC().Draw(m.RAM(), &p)
		if err != nil || drawn != (len(p.Pixels) > 0) || len(p.Pixels) != 4*p.Width*p.Height || p.Width > display.MaxWidth || p.Height > display.MaxHeight {
			t.Errorf("drawn %v: %d by %d, %v", drawn, p.Width, p.Height, err)
		}
	})
}
