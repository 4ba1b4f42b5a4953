package firmware

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Paths of the BIOS, and of the VGA BIOS that draws on a Framebuffer, in Debian's package seabios.
const (
	DefaultBIOS    = "/usr/share/seabios/bios-256k.bin"
	DefaultVGABIOS = "/usr/share/seabios/vgabios-ramfb.bin"
)

// ErrNoBIOS means that there is no BIOS to boot.
var ErrNoBIOS = errors.New("the BIOS is missing")

// A BIOS is stored in the code part of the flash memory, so that it is mirrored and backed up like UEFI firmware:
// biosMagic, the size of the VGA BIOS as u32, the VGA BIOS, and at the end the BIOS itself. The variables are unused.
const (
	biosMagic       = "Pollux BIOS\x01"
	vgaAt           = len(biosMagic) + 4
	maxVGABIOSBytes = 64 << 10
	biosSize        = 256 << 10
	shadowBase      = 1<<20 - biosSize
)

// ReadBIOS reads SeaBIOS and its VGA BIOS. An empty path means Debian's.
func ReadBIOS(biosPath, vgaPath string) (*Image, error) {
	biosPath, vgaPath = cmp.Or(biosPath, DefaultBIOS), cmp.Or(vgaPath, DefaultVGABIOS)
	bios, err := os.ReadFile(biosPath)
	var vga []byte
	if err == nil {
		vga, err = os.ReadFile(vgaPath)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w: install the package seabios on this host, or set the firmware's path in its configuration", ErrNoBIOS, err)
	case len(bios) != biosSize:
		return nil, fmt.Errorf("%s has %d bytes where %d are needed: give SeaBIOS's bios-256k.bin", biosPath, len(bios), biosSize)
	case len(vga) > maxVGABIOSBytes || !bytes.HasPrefix(vga, []byte{0x55, 0xaa}):
		return nil, fmt.Errorf("%s is not an option ROM of at most %d bytes: give SeaBIOS's vgabios-ramfb.bin", vgaPath, maxVGABIOSBytes)
	}
	code := make([]byte, CodeSize)
	copy(code, binary.LittleEndian.AppendUint32([]byte(biosMagic), uint32(len(vga))))
	copy(code[vgaAt:], vga)
	copy(code[CodeSize-biosSize:], bios)
	return &Image{Code: code}, nil
}

// HoldsBIOS reports whether a flash file contains a BIOS.
func HoldsBIOS(f BlockFile) bool {
	var start [len(biosMagic)]byte
	_, err := f.ReadAt(start[:], VarsSize)
	return err == nil && string(start[:]) == biosMagic
}

// PrepareBIOS is Prepare for an image from ReadBIOS. If i is nil, the BIOS in the file boots.
func (f *Flash) PrepareBIOS(i *Image) error {
	if _, err := f.file.ReadAt(f.array, 0); err != nil {
		return fmt.Errorf("read the BIOS: %w", err)
	}
	if i != nil {
		f.replace(VarsSize, i.Code)
	} else if !HoldsBIOS(f.file) {
		return fmt.Errorf("%w: the guest has not booted yet, and this host has none to give it: install the package seabios", ErrNoBIOS)
	}
	if f.sync(); f.status&statusProgramError != 0 {
		return errors.New("the guest's BIOS can't be written")
	}
	return nil
}

// ShadowBIOS copies the BIOS to the end of the first MiB, where a PC's chipset maps it after a reset.
func (f *Flash) ShadowBIOS(ram *memory.RAM) error {
	bios := make([]byte, biosSize)
	if _, err := f.file.ReadAt(bios, platform.FlashSize-biosSize); err != nil {
		return fmt.Errorf("read the BIOS: %w", err)
	}
	return ram.Write(shadowBase, bios)
}

// VGABIOS returns the file from which SeaBIOS loads its VGA BIOS. It is read from the flash memory, so it is the same
// on both hosts.
func (f *Flash) VGABIOS() File {
	return File{Name: "vgaroms/vgabios-ramfb.bin", Data: func() []byte {
		code := f.array[VarsSize:]
		return code[vgaAt:][:min(binary.LittleEndian.Uint32(code[len(biosMagic):]), maxVGABIOSBytes)]
	}}
}

// SerialConsole returns the file that makes SeaBIOS use the serial port as its screen and keyboard.
func SerialConsole() File {
	port := binary.LittleEndian.AppendUint16(nil, platform.SerialBase)
	return File{Name: "etc/sercon-port", Data: func() []byte { return port }}
}

// BIOSGenerationPage returns the address of the VM generation ID on a machine with a BIOS: the last page of the RAM
// below 4 GiB. platform.GenerationPage would be inside the BIOS.
func BIOSGenerationPage(ram *memory.RAM) uint64 { return ram.Regions()[0].Size - memory.PageSize }
