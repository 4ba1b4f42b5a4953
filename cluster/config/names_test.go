package config

import (
	"strings"
	"testing"
)

// A host whose configuration was valid so far still starts after an upgrade, and reports which lines are useless.
func TestUselessBridgesAreWarnings(t *testing.T) {
	c, err := Parse([]byte(strings.Replace(good, `lan = "br0"`, "lan = \"br 0\"\n\"a;b\" = \"br1\"\n\"VM Network\" = \"br2\"", 1)))
	if err != nil {
		t.Fatal(err)
	}
	if w := strings.Join(c.Warnings, "\n"); len(c.Warnings) != 2 || !strings.Contains(w, `"br 0" can't be`) || !strings.Contains(w, `"a;b" can't be`) {
		t.Errorf("warnings %q", c.Warnings)
	}
}
