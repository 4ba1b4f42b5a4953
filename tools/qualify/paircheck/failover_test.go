package paircheck

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestRefusedMemoryFaultIsSkipped(t *testing.T) {
	for status, skipped := range map[string]bool{
		`{"detail": "damage: old kernel"}`: true,
		`{"detail": "the guest waits", "facts": [{"kind": "catch-up"}, {"kind": "notice", "text": "damage: old kernel"}]}`: true,
		`{"detail": "the guest waits", "facts": [{"kind": "catch-up"}]}`:                                                   false,
	} {
		var g console.Guest
		if err := json.Unmarshal([]byte(`{"primary": "a", "processes": [{"host": "a", "status": `+status+`}]}`), &g); err != nil {
			t.Fatal(err)
		}
		if over, err := movedAfterDamage(&g, &g); over || errors.Is(err, errUnsupported) != skipped {
			t.Errorf("%s: %t, %v", status, over, err)
		}
	}
}
