package released

import (
	"os"
	"testing"
)

// The guest runs again from its suspension, its snapshot and its site copy. Only this test loads the saved state of vCPUs and devices.
func TestFixtureGuestRuns(t *testing.T) {
	if !isEmulated() && os.Getenv("POLLUX_LAB_TEST") == "" {
		t.Skip("needs lab: make build lab-test LAB_TESTS=./tests/released LAB_RUN=TestFixtureGuestRuns")
	}
	eachFixture(t, func(t *testing.T, tarball string) {
		if !isEmulated() {
			rerunEmulated(t, []string{tarball}, nil)
			return
		}
		if !inNamespaces(t) {
			return
		}
		r := upgradedRig(t, tarball)
		has := func(key string) bool { return r.redis(t, "GET", key).Text == ledgerValue(key) }
		resume := func(step string) {
			r.pollux(t, "a", "guest resume ledger")
			r.awaitGuest(t, "ledger", "protected")
			checkLedgerKeys(t, step, has)
			if r.redis(t, "LEDGER.COUNT").Number == 0 {
				t.Errorf("the guest rebooted after its %s", step)
			}
			if reply := r.redis(t, "SET", "disk", "works"); reply.Text != "OK" {
				t.Errorf("a write after the %s: %+v", step, reply)
			}
			r.pollux(t, "a", "guest stop ledger --force --yes")
		}
		r.pollux(t, "s", "site revoke north") // or the overdue backup of the resumed guest would become the newest copy
		resume("suspend")
		r.pollux(t, "a", "guest snapshot revert ledger kept --yes")
		resume("snapshot")
		r.pollux(t, "s", "site takeover north --bridge lan=lan --yes")
		r.pollux(t, "s", "guest start ledger") // north last reported it as not running, so it stays stopped
		checkLedgerKeys(t, "backup3", has)
	})
}
