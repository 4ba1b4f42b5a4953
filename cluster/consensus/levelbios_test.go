package consensus

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Members of release 0.3.0 would start such a guest with UEFI.
func TestBIOSNeedsLevel4(t *testing.T) {
	for firmware, want := range map[string]int{raftstate.FirmwareUEFI: 1, raftstate.FirmwareBIOS: 4} {
		if got := (entry{Command: &raftstate.Command{Kind: raftstate.Create, Spec: &raftstate.Spec{Firmware: firmware}}}).requiredLevel(); got != want {
			t.Errorf("%s needs level %d, want %d", firmware, got, want)
		}
	}
}
