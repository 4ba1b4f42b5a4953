package platform

// Values that the device models and their ACPI tables must agree on.
const (
	PMWindowSize = 0x30 // of the ports that begin at PMBase

	PM1EventOffset   = 0x00 // PM1a_EVT_BLK, PM1_EVT_LEN 4: status, then enable
	PM1ControlOffset = 0x04 // PM1a_CNT_BLK, PM1_CNT_LEN 2
	PMTimerOffset    = 0x08 // PM_TMR_BLK, PM_TMR_LEN 4; 32 bits wide (TMR_VAL_EXT)
	GPE0Offset       = 0x20 // GPE0_BLK, GPE0_BLK_LEN 4: 16 events, status, then enable

	// GPEGeneration is the general-purpose event of a changed VM generation ID (\_GPE._E00).
	GPEGeneration = 0
	// GPESlots is the event for changes in the hot-plug slots (\_GPE._E01).
	GPESlots = 1

	// SlotsPort is the first port of the hot-plug registers (pci.Notices), and LastSlot the last hot-plug slot.
	SlotsPort           = 0x640
	SlotsInserted       = 0
	SlotsEjectRequested = 4
	SlotsEject          = 8
	SlotsSize           = 12
	LastSlot            = 30

	// SleepTypeS5 is the SLP_TYPa value of the \_S5 package. UEFI firmware assumes this value.
	SleepTypeS5 = 0

	// ResetPort and ResetValue are the FADT's RESET_REG and RESET_VALUE.
	ResetPort  = 0xcf9
	ResetValue = 0x06

	// RTCCenturyIndex is the FADT's CENTURY field: the CMOS index of the century.
	RTCCenturyIndex = 0x32

	pciINTxBase = 16
	// PCIInterruptLines is the number of GSIs that PCI devices share.
	PCIInterruptLines = 4
)

// PCIInterrupt returns the GSI (level-triggered, active high) to which INTA# of the device in a slot of bus 0 is wired.
// The DSDT's _PRT has a matching entry for each slot.
func PCIInterrupt(slot int) int { return pciINTxBase + slot%PCIInterruptLines }

// Suspender is a part that runs concurrently with the vCPUs, because it reads a tap or has its own worker. After
// Suspend it accesses neither guest memory, its rings nor the outside world until it is activated again. So a machine
// that was checkpointed in the same critical section keeps exactly the memory of that checkpoint. In-flight requests
// remain part of its state. Parts start out suspended. Suspend is called with the device lock held.
type Suspender interface{ Suspend() }
