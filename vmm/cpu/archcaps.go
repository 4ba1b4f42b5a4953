package cpu

import (
	"math/bits"
	"strings"
)

// archCaps names the bits of ArchCaps that may be exposed to a guest (Intel SDM volume 4, table 2-2). The others
// announce registers that KVM does not emulate. RHEL 8 exposes them anyway, and a guest that accesses such a register
// finds none. Guests started before level 2 may have them, but no host needs to.
var archCaps = map[int]string{
	0: "RDCL_NO", 1: "IBRS_ALL", 2: "RSBA", 3: "SKIP_L1DFL_VMENTRY", 4: "SSB_NO", 5: "MDS_NO", 6: "IF_PSCHANGE_MC_NO", 7: "TSX_CTRL", 8: "TAA_NO",
	13: "SBDR_SSDP_NO", 14: "FBSDP_NO", 15: "PSDP_NO", 17: "FB_CLEAR", 19: "RRSBA", 20: "BHI_NO", 24: "PBRSB_NO", 26: "GDS_NO", 27: "RFDS_NO", 28: "RFDS_CLEAR",
	62: "ITS_NO",
}

// archExposed is the mask of all archCaps.
var archExposed = func() (all uint64) {
	for bit := range archCaps {
		all |= 1 << bit
	}
	return all
}()

// archAffected are the bits that announce a vulnerability: RSBA and RRSBA (Intel, "Retpoline: A Branch Target Injection
// Mitigation"). All others announce its absence, or a mitigation.
const archAffected = 1<<2 | 1<<19

func archNames(caps uint64) string {
	var list []string
	for ; caps != 0; caps &= caps - 1 {
		if name := archCaps[bits.TrailingZeros64(caps)]; name != "" {
			list = append(list, name)
		}
	}
	return strings.Join(list, " ")
}
