package bochs

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
)

// images are what a machine has in its memory when it is switched on.
type images struct {
	rom    string // where its BIOS looks for a video BIOS
	memory []memoryImage
}

type memoryImage struct {
	file    string
	address int
}

// Where a kernel lies that is entered in real mode (Linux, Documentation/arch/x86/boot.rst, "Sample Boot Configuration").
const (
	setupBase   = 0x90000
	heapEnd     = 0xe000 // from setupBase
	cmdlineBase = setupBase + heapEnd
	kernelBase  = 0x100000
	// topMiB are left to the BIOS, for its tables.
	topMiB = 1
)

// bootROM enters the kernel's setup code. A BIOS calls it as the video BIOS, when all that a kernel wants of it is ready
// and before it looks for disks to boot from.
var bootROM = []byte{
	0x55, 0xaa, 1, // signature, length in units of 512 bytes
	0xfa,             // cli
	0xb8, 0x00, 0x90, // mov ax, setupBase>>4
	0x8e, 0xd8, // mov ds, ax
	0x8e, 0xc0, // mov es, ax
	0x8e, 0xe0, // mov fs, ax
	0x8e, 0xe8, // mov gs, ax
	0x8e, 0xd0, // mov ss, ax
	0xbc, 0x00, 0xe0, // mov sp, heapEnd
	0xea, 0x00, 0x00, 0x20, 0x90, // jmp (setupBase>>4 + 0x20):0
}

// bootImages puts a kernel (a bzImage) with its command line and its initial RAM disk into a machine's memory, as a boot loader would, by
// files in dir. No time of the machine is spent on that.
func bootImages(kernel, initrd, cmdline string, memoryMiB int, dir string) (images, error) {
	k, err := os.ReadFile(kernel)
	if err != nil {
		return images{}, err
	}
	info, err := os.Stat(initrd)
	if err != nil {
		return images{}, err
	}
	top := (memoryMiB - topMiB) << 20
	initrdBase := (top - int(info.Size())) &^ 0xfff
	low, high, err := splitKernel(k, cmdline, initrdBase, int(info.Size()))
	if err != nil {
		return images{}, fmt.Errorf("%s: %w", kernel, err)
	}
	rom := make([]byte, 512)
	copy(rom, bootROM)
	for _, b := range rom[:511] {
		rom[511] -= b // all bytes together are 0
	}
	i := images{filepath.Join(dir, "rom"), []memoryImage{
		{filepath.Join(dir, "setup"), setupBase}, {filepath.Join(dir, "kernel"), kernelBase}, {initrd, initrdBase},
	}}
	for file, content := range map[string][]byte{i.rom: rom, i.memory[0].file: low, i.memory[1].file: high} {
		if err := os.WriteFile(file, content, 0o644); err != nil {
			return images{}, err
		}
	}
	return i, nil
}

// splitKernel returns the kernel's setup code with the parameters that a boot loader passes, up to the end of the
// command line; and the kernel itself.
func splitKernel(k []byte, cmdline string, initrdBase, initrdSize int) (low, high []byte, err error) {
	const (
		setupSectors = 0x1f1
		magic        = 0x202
		loader       = 0x210
		loadFlags    = 0x211
		ramdisk      = 0x218
		ramdiskSize  = 0x21c
		heapEndPtr   = 0x224
		commandLine  = 0x228
		unknown      = 0xff
		canUseHeap   = 1 << 7
	)
	if len(k) < 0x260 || string(k[magic:magic+4]) != "HdrS" {
		return nil, nil, fmt.Errorf("this is no Linux kernel")
	}
	size := (int(k[setupSectors]) + 1) * 512
	if size > heapEnd-0x200 || size > len(k) {
		return nil, nil, fmt.Errorf("the kernel has %d bytes of setup code", size)
	}
	low = make([]byte, heapEnd, heapEnd+len(cmdline)+1)
	copy(low, k[:size])
	low[loader] = unknown
	low[loadFlags] |= canUseHeap
	binary.LittleEndian.PutUint32(low[ramdisk:], uint32(initrdBase))
	binary.LittleEndian.PutUint32(low[ramdiskSize:], uint32(initrdSize))
	binary.LittleEndian.PutUint16(low[heapEndPtr:], heapEnd-0x200)
	binary.LittleEndian.PutUint32(low[commandLine:], cmdlineBase)
	return append(append(low, cmdline...), 0), k[size:], nil
}
