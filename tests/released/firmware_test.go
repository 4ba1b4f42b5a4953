package released

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

const (
	sealedSecret = "the volume key"
	// Registers of the TPM's command response buffer interface.
	crbStart, crbBuffer = platform.TPMBase + 0x4c, platform.TPMBase + 0x80
)

// writeSealingFirmware writes code.fd and vars.fd: firmware that seals the secret in the TPM, prints "!" and halts.
// A guest's state includes its firmware, and OVMF would add megabytes.
func writeSealingFirmware(t *testing.T) {
	const reset, gdt, gdtr, entry, main = 0x10, 0x80, 0x88, 0x100, 0x1000 // bytes below 4 GiB
	le := binary.LittleEndian
	code, vars := make([]byte, firmware.CodeSize), make([]byte, firmware.VarsSize)
	place := func(below int, b ...[]byte) { copy(code[len(code)-below:], slices.Concat(b...)) }
	op := func(operand uint32, opcode ...byte) []byte { return le.AppendUint32(opcode, operand) }

	machineCode := []byte{0x66, 0xb8, 0x10, 0x00, 0x8e, 0xd8} // ds = 0x10
	assemble := tpmtest.TPM(func(command []byte) ([]byte, error) {
		for i, b := range command {
			machineCode = slices.Concat(machineCode, op(crbBuffer+uint32(i), 0xc6, 0x05), []byte{b}) // mov [buffer+i], b
		}
		machineCode = slices.Concat(machineCode, op(crbStart, 0xc6, 0x05), []byte{1}, op(crbStart, 0xf6, 0x05), []byte{1, 0x75, 0xf7}) // start, and poll
		// The response that the guest will get: success, and the first transient handle.
		return []byte{10: 0x80, 13: 0}, nil
	})
	_, err := assemble(tpmtest.Startup())
	noError(t, err, assemble.Seal([]byte(sealedSecret)))
	place(main, machineCode, op(platform.SerialBase, 0xba), []byte{0xb0, '!', 0xee, 0xb0, '\n', 0xee, 0xf4, 0xeb, 0xfd})

	// From the reset vector: jmp entry; lgdt; set CR0.PE; jmp 8:main.
	place(reset, []byte{0xe9, 0x0d, 0xff})
	place(entry, []byte{0x66, 0x2e, 0x0f, 0x01, 0x16, 0x100 - gdtr, 0xff, 0x0f, 0x20, 0xc0, 0x0c, 0x01, 0x0f, 0x22, 0xc0}, op(1<<32-main, 0x66, 0xea), []byte{8, 0})
	place(gdtr, op(1<<32-gdt, 23, 0))
	place(gdt-8, le.AppendUint64(nil, 0x00cf9b000000ffff), le.AppendUint64(nil, 0x00cf93000000ffff))
	for name, volume := range map[string][]byte{"code.fd": code, "vars.fd": vars} {
		copy(volume[0x28:], "_FVH")
		saveFile(t, name, volume)
	}
}
