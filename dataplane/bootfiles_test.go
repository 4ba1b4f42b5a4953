package dataplane

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/vmm"
)

// The process checks what it reads against its host's rules, whatever the daemon found before.
func TestBootFilesAreChecked(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	users := hostfile.Rules{Public: true}
	for what, s := range map[string]raftstate.Spec{
		"kernel": {Kernel: secret, MemoryBytes: 1 << 20}, "initial RAM disk": {Kernel: builtinLedger, Initrd: secret, MemoryBytes: 1 << 20},
	} {
		var m vmm.Config
		if err := loadKernel(&m, s, users); !errors.Is(err, hostfile.ErrForbidden) || !strings.Contains(err.Error(), what) || m.Initrd != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	var m vmm.Config
	if err := loadKernel(&m, raftstate.Spec{Kernel: builtinLedger, Initrd: secret, MemoryBytes: 1 << 20}, hostfile.Rules{}); err != nil || string(m.Initrd) != "secret" {
		t.Errorf("without rules: %q, %v", m.Initrd, err)
	}
}

// Rules that can't be read are not taken for none.
func TestRulesThatCantBeRead(t *testing.T) {
	cfg := ipc.ProcessConfig{Guest: "g", ProcessID: raftstate.ProcessID{Host: "a", Incarnation: 1}, Spec: raftstate.Spec{Kernel: builtinLedger, MemoryBytes: 1 << 20, CPUs: 1}, ControlSocket: "x", EventLog: "x"}
	b, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(ipc.BootFilesVariable, `{"dirs":`)
	if code, err := Main(path); code != ipc.ExitUsage || err == nil || !strings.Contains(err.Error(), ipc.BootFilesVariable) {
		t.Errorf("%d, %v", code, err)
	}
}
