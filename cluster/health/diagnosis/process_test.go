package diagnosis

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestSlowDisksAreNamed(t *testing.T) {
	for role, want := range map[ipc.Role]string{ipc.RolePrimary: "the guest waits", ipc.RoleReplica: "is lagging"} {
		s := ipc.Status{Guest: "ehr", Role: role}
		if text := SlowDisks(s); text != "" {
			t.Errorf("quick: %s", text)
		}
		s.SlowDiskMs = 2500
		if text := SlowDisks(s); !strings.Contains(text, "ehr") || !strings.Contains(text, "2.5s") || !strings.Contains(text, want) {
			t.Errorf("%s: %s", role, text)
		}
	}
}
