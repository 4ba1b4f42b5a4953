package firmware

import (
	"encoding/binary"

	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/smbios"
)

// Machine describes the machine to the firmware.
type Machine struct {
	RAM  *memory.RAM
	CPUs int
	// FirstSlot is the first PCI slot for hot plug, or 0 if there is none.
	FirstSlot int
	// SlotNumbers are those of boot.ACPIConfig.
	SlotNumbers []uint32
	// BIOS is true if the firmware is SeaBIOS.
	BIOS bool
	// TPM is true if the machine has a TPM.
	TPM bool
	// PS2 is true if it has a keyboard and a mouse.
	PS2 bool
	// Identity is the machine's SMBIOS identity.
	Identity smbios.Identity
	// ECAM returns where the guest's firmware has put the PCI Express configuration space. The tables can use it,
	// because firmware reads them after it has set up the chipset.
	ECAM func() (base uint64, ok bool)
	// HighWindow returns the range that PCI devices use above 4 GiB.
	HighWindow func() (base, end uint64)
}

// Files returns the fw_cfg files that the firmware reads.
func (m Machine) Files() []File {
	fixed := func(name string, data []byte) File { return File{name, func() []byte { return data }} }
	tables := func() *boot.ACPISet {
		base, ok := m.ECAM()
		if !ok {
			base = platform.ECAMBase
		}
		c := boot.ACPIConfig{CPUs: m.CPUs, ECAM: base, FirstSlot: m.FirstSlot, SlotNumbers: m.SlotNumbers}
		c.PS2 = m.PS2
		c.HighBase, c.HighEnd = m.HighWindow()
		c.TPM = m.TPM
		if m.BIOS {
			c.PCIMemoryEnd, c.GenerationPage, c.VGA = platform.BIOSPCIMemoryEnd, uint32(BIOSGenerationPage(m.RAM)), m.PS2
		}
		return boot.ACPITables(c)
	}
	entry, identity := boot.Identify(m.RAM, m.CPUs, m.Identity, !m.BIOS)
	return []File{
		fixed("etc/e820", m.e820()),
		// S0 and S5, the latter with the sleep type of \_S5. Without S3 the firmware reserves no memory for it.
		fixed("etc/system-states", []byte{systemState, 0, 0, 0, 0, systemState | platform.SleepTypeS5}),
		{fileRSDP, func() []byte { return tables().RSDP }},
		{fileTables, func() []byte { return m.padded(tables().Tables) }},
		{fileLoader, func() []byte { return loaderScript(tables()) }},
		// The firmware places these itself, and needs both.
		fixed("etc/smbios/smbios-anchor", entry),
		fixed("etc/smbios/smbios-tables", identity),
	}
}

// biosTablesBytes is more than the tables of the largest machine need.
const biosTablesBytes = 16 << 10

// padded gives the tables a constant size for SeaBIOS, which reads the size before it places the BARs that they
// describe. OVMF reads it afterwards, and measures the file into the TPM, so its file must stay as it is.
func (m Machine) padded(tables []byte) []byte {
	if !m.BIOS {
		return tables
	}
	return append(tables, make([]byte, max(0, biosTablesBytes-len(tables)))...)
}

const systemState = 1 << 7 // the state is supported

// e820 returns the RAM map, each entry with address u64, length u64 and type u32.
func (m Machine) e820() []byte {
	const ram, reserved = 1, 2
	var b []byte
	add := func(base, size uint64, kind uint32) {
		b = binary.LittleEndian.AppendUint64(b, base)
		b = binary.LittleEndian.AppendUint64(b, size)
		b = binary.LittleEndian.AppendUint32(b, kind)
	}
	for _, r := range m.RAM.Regions() {
		add(r.GPA, r.Size, ram)
	}
	if m.BIOS { // in SeaBIOS a later entry replaces what it overlaps
		add(BIOSGenerationPage(m.RAM), memory.PageSize, reserved)
	}
	return b
}
