package selfcheck

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestConfinedInPart(t *testing.T) {
	both := ipc.PartialConfinementPrefix + "own-files (mount an empty root: operation not permitted), own-user (become group 7: invalid argument)"
	for _, c := range []struct {
		confinement string
		spared      []string
		want        []string // nil: no alarm
	}{
		{"full", nil, nil},
		{ipc.ConfineOff, nil, nil}, // the configuration has chosen it
		{"", nil, nil},
		{ipc.PartialConfinementPrefix + ipc.NoCapabilities + " (this program was built with cgo)", nil, []string{"CGO_ENABLED=0"}},
		{both, nil, []string{"guest db", "mount an empty root", "RestrictNamespaces=", "dataplane.first_user", `without = ["own-files", "own-user"]`}},
		{both, []string{ipc.OwnFiles}, []string{"dataplane.first_user", `without = ["own-user"]`}},
		{both, []string{ipc.OwnUser, ipc.OwnFiles}, nil},
		{ipc.PartialConfinementPrefix + "system-calls (this kernel has no seccomp filters)", []string{ipc.OwnUser}, []string{"CONFIG_SECCOMP_FILTER"}},
	} {
		got := confinementWarning(ipc.Status{Guest: "db", Confinement: c.confinement}, c.spared)
		if (got == "") != (c.want == nil) {
			t.Errorf("%s but for %v: %q", c.confinement, c.spared, got)
		}
		for _, part := range c.want {
			if !strings.Contains(got, part) {
				t.Errorf("%q does not contain %q", got, part)
			}
		}
	}
	// Each measure has its own remedy.
	for _, m := range []string{ipc.OwnFiles, ipc.Limits, ipc.OwnUser, ipc.NoCapabilities, ipc.SystemCalls} {
		if confinementWarning(ipc.Status{Confinement: ipc.PartialConfinementPrefix + m + " (no)"}, nil) == "" {
			t.Errorf("%s raises no alarm", m)
		}
	}
}
