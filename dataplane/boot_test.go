package dataplane

import (
	"fmt"
	"testing"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
)

// Hosts of the version before, commit a5a6bb21, call our own guest by this digest. One that is called otherwise has no replica during an upgrade.
func TestOurOwnGuestKeepsItsName(t *testing.T) {
	const known = "91c596d2b3e613ef4bc0bdcd8e275458"
	if got := fmt.Sprintf("%x", bootDigest(builtinLedger, vmm.Config{Kernel: ledger.Image(), Cmdline: "quiet=1"})); got != known {
		t.Errorf("it is %s now, and was %s", got, known)
	}
}
