package artifacts

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/cpu"
)

// injectOnce is a QEMU whose guests get each interrupt of a hypervisor's once. Where VMRUN injects one, QEMU (10.0, and as of its
// sources later ones) delivers it and also leaves it noted as an exception to come. If the emulation's loop ends before the next
// exit from the nested guest, as it does for a timer of a machine whose clock counts instructions, that one is delivered too, though
// interrupts be off: the guest's kernel is in the interrupt's handler and waits for a lock that it holds. Here nothing is noted.
//
// It also has the patches of acceptBusyTSS and nativeCRC. A binary to which none applies is used as it is. The binary's
// support files are linked next to its copy, which searches for them there.
func injectOnce(executable string) (string, error) {
	root, own := filepath.Join(filepath.Dir(executable), "../.."), Cached("qemu-patched-3") // the number of patches
	to := filepath.Join(own, "usr/bin", filepath.Base(executable))
	err := Once(own+".lock", func() error {
		if modified(to).Equal(modified(executable)) {
			return nil
		}
		code, err := os.ReadFile(executable)
		if err != nil {
			return err
		}
		if injection, tss, crc := forgetInjected(code), acceptBusyTSS(code), nativeCRC(code); !injection && !tss && !crc {
			to = executable
			return nil
		}
		if err := errors.Join(os.RemoveAll(own), os.MkdirAll(filepath.Dir(to), 0o755)); err != nil {
			return err
		}
		for _, dir := range []string{"usr/lib", "usr/share"} {
			if err := os.Symlink(filepath.Join(root, dir), filepath.Join(own, dir)); err != nil {
				return err
			}
		}
		return errors.Join(os.WriteFile(to, code, 0o755), os.Chtimes(to, time.Time{}, modified(executable)))
	})
	if err != nil {
		return "", fmt.Errorf("patch %s: %w", executable, err)
	}
	return to, nil
}

// notes reports whether code begins with the instructions that record an event: mov vector,index(cpu); movl
// $0,is_int(cpu); movq $-1,next_eip(cpu).
func notes(code []byte) bool {
	return len(code) >= 27 && code[0] == 0x89 && code[6] == 0xc7 && bytes.Equal(code[12:18], []byte{0, 0, 0, 0, 0x48, 0xc7}) &&
		bytes.Equal(code[23:27], []byte{0xff, 0xff, 0xff, 0xff})
}

// forgetInjected removes from QEMU's code the instructions that record an interrupt that VMRUN has delivered, and
// reports whether they were there.
func forgetInjected(executable []byte) bool {
	code, vmrun := exportedFunction(executable, "helper_vmrun")
	_, deliver := exportedFunction(executable, "do_interrupt_x86_hardirq")
	last := -1
	for i := range len(code) - 5 {
		const call = 0xe8
		if notes(code[i:]) {
			last = i
		}
		next := vmrun + uint64(i) + 5
		if last >= 0 && i-last < 64 && code[i] == call && next+uint64(int32(binary.LittleEndian.Uint32(code[i+1:]))) == deliver {
			copy(code[last:], []byte{0x66, 0x0f, 0x1f, 0x44, 0, 0}) // the first of the three becomes a nop of its length
			return true
		}
	}
	return false
}

// acceptBusyTSS makes QEMU's I/O permission check ignore the busy bit of the TSS, and reports whether the check was found.
// KVM sets that bit in saved state (svm_get_segment), and QEMU accepts only type 9. So port I/O from user mode faults in a restored guest.
func acceptBusyTSS(executable []byte) bool {
	code, _ := exportedFunction(executable, "helper_check_io")
	at := bytes.Index(code, []byte{0x83, 0xe0, 0x0f, 0x83, 0xf8, 0x09}) // and $0xf,%eax; cmp $9,%eax
	if at >= 0 {
		code[at+2] = 0x0d
	}
	return at >= 0
}

// nativeCRC makes QEMU's helper_crc32(crc, data, bits) use this machine's CRC32 instruction. QEMU loops over single bits, which
// dominates the profile of a replica's host.
func nativeCRC(executable []byte) bool {
	native := []byte{
		0xf3, 0x0f, 0x1e, 0xfa, // endbr64
		0x89, 0xf8, // mov %edi,%eax
		0xf2, 0x40, 0x0f, 0x38, 0xf0, 0xc6, // 1: crc32 %sil,%eax
		0x48, 0xc1, 0xee, 0x08, // shr $8,%rsi
		0x83, 0xea, 0x08, // sub $8,%edx
		0x7f, 0xf1, // jg 1b
		0xc3, // ret
	}
	code, _ := exportedFunction(executable, "helper_crc32")
	if !cpu.X86.HasSSE42 || len(code) < len(native) {
		return false
	}
	copy(code, native)
	return true
}

// exportedFunction returns the part of an ELF binary that is this function, and its address. Both are zero if there is
// none.
func exportedFunction(executable []byte, name string) (code []byte, address uint64) {
	f, err := elf.NewFile(bytes.NewReader(executable))
	if err != nil {
		return nil, 0
	}
	symbols, _ := f.DynamicSymbols() // a static binary has none
	for _, s := range symbols {
		if s.Name == name && s.Size > 0 && int(s.Section) < len(f.Sections) {
			section := f.Sections[s.Section]
			return executable[section.Offset+s.Value-section.Addr:][:s.Size], s.Value
		}
	}
	return nil, 0
}
