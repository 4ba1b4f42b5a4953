package layout

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Guests run in the service's cgroup, so its order at shutdown and its swap limit are theirs.
func TestTheUnitProtectsGuestData(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/pollux.service")
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string][]string{}
	for line := range strings.Lines(string(unit)) {
		key, values, _ := strings.Cut(line, "=")
		settings[key] = append(settings[key], strings.Fields(values)...)
	}
	for key, values := range map[string]string{
		"After":         "network.target remote-fs.target open-iscsi.service iscsi.service iscsi-shutdown.service iscsid.service multipathd.service blk-availability.service",
		"MemorySwapMax": "0",
	} {
		for value := range strings.FieldsSeq(values) {
			if !slices.Contains(settings[key], value) {
				t.Errorf("the unit lacks %s=%s", key, value)
			}
		}
	}
}
