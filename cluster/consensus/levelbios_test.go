package consensus

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// Members of release 0.3.0 would start such a guest with UEFI.
func TestBIOSNeedsLevel4(t *testing.T) {
	for firmware, want := range map[string]int{pact.FirmwareUEFI: 1, pact.FirmwareBIOS: 4} {
		if got := (entry{Command: &pact.Command{Kind: pact.Create, Spec: &pact.Spec{Firmware: firmware}}}).need(); got != want {
			t.Errorf("%s needs level %d, want %d", firmware, got, want)
		}
	}
}
