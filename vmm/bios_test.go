package vmm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/legacy"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// tinyBIOS jumps from the reset vector to its copy in the first MiB, prints a byte of that copy, overwrites it, and resets.
func tinyBIOS(t *testing.T) *firmware.Image {
	bios := make([]byte, 256<<10)
	segment := bios[192<<10:]                                    // 0xf000
	copy(segment[0xfff0:], []byte{0xea, 0x00, 0xf0, 0x00, 0xf0}) // jmp f000:f000, where other machines have the generation ID
	copy(segment[0xf000:], []byte{
		0x2e, 0xa0, 0x00, 0x00, // mov al, cs:[0]
		0xba, 0xf8, 0x03, 0xee, // out 0x3f8, al
		0x2e, 0xc6, 0x06, 0x00, 0x00, 'x', // mov byte cs:[0], 'x'
		0xba, 0xf9, 0x0c, 0xb0, 0x06, 0xee, // out 0xcf9, 6
		0xeb, 0xfe,
	})
	segment[0] = 'B'
	biosPath, vgaPath := filepath.Join(t.TempDir(), "bios"), filepath.Join(t.TempDir(), "vga")
	written := errors.Join(os.WriteFile(biosPath, bios, 0o600), os.WriteFile(vgaPath, []byte{0x55, 0xaa}, 0o600))
	i, err := firmware.ReadBIOS(biosPath, vgaPath)
	if err != nil {
		t.Fatal(written, err)
	}
	return i
}

// Each reset begins with a fresh copy of the BIOS, also on a host that has only the mirrored flash memory.
func TestBIOSBoots(t *testing.T) {
	file, id := &flashFile{make([]byte, platform.FlashSize)}, legacy.GenerationID{1, 2, 3}
	for _, image := range []*firmware.Image{tinyBIOS(t), nil} {
		out, power := &guestRecorder{mirror: make([]byte, platform.FlashSize)}, make(chan platform.PowerEvent, 4)
		m := newMachine(t, Config{
			Output: out, Firmware: &FirmwareConfig{BIOS: true, File: file, Image: image}, Screen: true, Generation: id,
			OnPower: func(e platform.PowerEvent) { power <- e },
		})
		if err := m.Boot(); err != nil {
			t.Fatal(err)
		}
		start(t, m)
		first := <-power
		if err := m.Reset(nil); err != nil {
			t.Fatal(err)
		}
		if second, printed := <-power, out.take(); first != platform.Reset || second != platform.Reset || string(printed) != "BB" {
			t.Fatalf("the boots end with %v and %v, having printed %q", first, second, printed)
		}
		shown := make([]byte, len(id))
		if err := errors.Join(m.ram.Read(firmware.BIOSGenerationPage(m.ram), shown), m.Stop()); err != nil || !bytes.Equal(shown, id[:]) {
			t.Errorf("the generation ID is %x: %v", shown, err)
		}
		file = &flashFile{out.mirror}
	}
}
