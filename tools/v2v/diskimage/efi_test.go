package diskimage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// table makes the beginning of a disk with a GPT for sectors of that size and one partition of that type.
func table(sector int, kind string) []byte {
	b := make([]byte, tableBytes)
	b[510], b[511], b[450] = 0x55, 0xaa, 0xee
	h := b[sector:]
	copy(h, "EFI PART")
	le.PutUint64(h[72:], 2)
	le.PutUint32(h[80:], 128)
	le.PutUint32(h[84:], 128)
	copy(b[2*sector+128:], kind)
	return b
}

// old makes one with a master boot record and one partition of that type.
func old(kind byte) []byte {
	b := make([]byte, tableBytes)
	b[510], b[511], b[446], b[450] = 0x55, 0xaa, 0x80, kind
	le.PutUint32(b[454:], 2048)
	le.PutUint32(b[458:], 4096)
	return b
}

// Whether UEFI can boot from a disk is seen in an image of any format.
func TestFindBoot(t *testing.T) {
	stick := make([]byte, tableBytes)
	copy(stick, "\xebX\x90mkfs.fat")
	copy(stick[82:], "FAT32")
	stick[510], stick[511] = 0x55, 0xaa
	linux := "\xaf\x3d\xc6\x0f\x83\x84\x72\x47\x8e\x79\x3d\x69\xd8\x47\x7d\xe4"
	for name, c := range map[string]struct {
		disk []byte
		want Boot
	}{
		"Windows with UEFI":       {table(512, efiPartition), BootsEFI},
		"GRUB for both":           {append([]byte{0xeb, 0x63}, table(512, efiPartition)[2:]...), BootsBoth},
		"large sectors":           {table(4096, efiPartition), BootsEFI},
		"a GPT for a BIOS":        {table(512, linux), BootsNoEFI},
		"Windows with a BIOS":     {old(0x07), BootsNoEFI},
		"Linux with a BIOS":       {old(0x83), BootsNoEFI},
		"an EFI partition in MBR": {old(0xef), BootsEFI},
		"a stick":                 {stick, BootsEFI},
		"a new disk":              {make([]byte, tableBytes), BootsEmpty},
	} {
		raw := file(t, "disk.raw", c.disk)
		for _, path := range []string{raw, file(t, "disk.raw.gz", gzipped(t, c.disk)), archived(t, entry{"m.ovf", described(tableBytes, "disk.raw")}, entry{"disk.raw", c.disk})} {
			if got, err := FindBoot(t.Context(), path, Options{}); err != nil || got != c.want {
				t.Errorf("%s, %s: %q %v, not %q", name, filepath.Base(path), got, err, c.want)
			}
		}
	}
	needTool(t)
	raw, image := file(t, "disk.raw", table(512, efiPartition)), filepath.Join(t.TempDir(), "image")
	written(t, raw, image, []string{"-O", "vmdk"})
	if got, err := FindBoot(t.Context(), image, Options{}); err != nil || got != BootsEFI {
		t.Errorf("in a VMDK: %q %v", got, err)
	}
	b, err := os.ReadFile(image)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := FindBoot(t.Context(), file(t, "disk.vmdk.gz", gzipped(t, b)), Options{}); !errors.Is(err, ErrPacked) {
		t.Errorf("it is not visible in a packed VMDK: %q %v", got, err)
	}
}
