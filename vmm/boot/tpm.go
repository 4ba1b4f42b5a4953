package boot

import (
	"encoding/binary"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// tpm2 builds the table that describes the TPM's interface (TCG ACPI Specification, table revision 3). The firmware
// hands over the measurement log itself.
func tpm2() []byte {
	const commandResponseBuffer = 7
	le := binary.LittleEndian
	b := le.AppendUint32(nil, 0) // no flags
	b = le.AppendUint64(b, platform.TPMBase+platform.TPMControl)
	b = le.AppendUint32(b, commandResponseBuffer)
	return table("TPM2", 3, b)
}

// tpmDevice declares the TPM, with the ID that the drivers of Windows and Linux match. It has no interrupt.
func tpmDevice() []byte {
	return table("SSDT", 2, scope(`\_SB`, device("TPM",
		named("_HID", text("MSFT0101")),
		named("_UID", integer(1)),
		named("_CRS", resources(memory32(platform.TPMBase, platform.TPMSize))))))
}
