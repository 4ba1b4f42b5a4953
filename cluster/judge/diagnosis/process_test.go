package diagnosis

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/link"
)

func TestSlowDisksAreNamed(t *testing.T) {
	for role, want := range map[link.Role]string{link.RolePrimary: "the guest waits", link.RoleReplica: "is lagging"} {
		s := link.Status{Guest: "ehr", Role: role}
		if text := SlowDisks(s); text != "" {
			t.Errorf("quick: %s", text)
		}
		s.SlowDiskMs = 2500
		if text := SlowDisks(s); !strings.Contains(text, "ehr") || !strings.Contains(text, "2.5s") || !strings.Contains(text, want) {
			t.Errorf("%s: %s", role, text)
		}
	}
}
