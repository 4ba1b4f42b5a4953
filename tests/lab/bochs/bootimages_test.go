package bochs

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

// kernelFile is a bzImage without a kernel: a setup header, and text where code would be.
func kernelFile(t *testing.T, dir string) string {
	t.Helper()
	k := make([]byte, 5*512, 5*512+10)
	k[0x1f1] = 4
	copy(k[0x202:], "HdrS")
	file := filepath.Join(dir, "vmlinuz")
	if err := os.WriteFile(file, append(k, "the kernel"...), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestBootImages(t *testing.T) {
	dir := t.TempDir()
	initrd := filepath.Join(dir, "initrd")
	if err := os.WriteFile(initrd, make([]byte, 5000), 0o644); err != nil {
		t.Fatal(err)
	}
	got, err := bootImages(kernelFile(t, dir), initrd, "console=ttyS0", 64, dir)
	if err != nil {
		t.Fatal(err)
	}
	memory := make([]byte, 64<<20)
	for _, m := range got.memory {
		b, err := os.ReadFile(m.file)
		if err != nil {
			t.Fatal(err)
		}
		copy(memory[m.address:], b)
	}
	le := binary.LittleEndian
	header := memory[setupBase:]
	line := memory[le.Uint32(header[0x228:]):]
	if want := []byte("console=ttyS0\x00"); !bytes.HasPrefix(line, want) {
		t.Errorf("the command line is %q", line[:20])
	}
	if !bytes.HasPrefix(memory[kernelBase:], []byte("the kernel")) {
		t.Errorf("at 1 MiB there is %q", memory[kernelBase:kernelBase+10])
	}
	if at, size := le.Uint32(header[0x218:]), le.Uint32(header[0x21c:]); at != uint32(got.memory[2].address) || at%4096 != 0 || size != 5000 {
		t.Errorf("the initial RAM disk is %d bytes at %#x", size, at)
	}
	rom, err := os.ReadFile(got.rom)
	if err != nil {
		t.Fatal(err)
	}
	var sum byte
	for _, b := range rom {
		sum += b
	}
	if sum != 0 || len(rom) != int(rom[2])*512 {
		t.Errorf("no BIOS takes this ROM: %d bytes, sum %d", len(rom), sum)
	}
	if _, err := bootImages(initrd, initrd, "", 64, dir); err == nil {
		t.Error("something else is taken for a kernel")
	}
}
