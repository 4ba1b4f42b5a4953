package process

import (
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile/hostfiletest"
)

// A failed search for processes does not mean that they are gone.
func TestProcessesThatCantBeSearchedForAreNotGone(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "g-0000000000000003"+configSuffix)
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var err, watched error
	p := newProcess(nil, ipc.ProcessConfig{Guest: "g", ProcessID: raftstate.ProcessID{Host: "a", Incarnation: 3}}, file, zap.NewNop(), func(any) {})
	hostfiletest.WithoutDescriptors(t, func() {
		_, err = adopt(t.Context(), nil, hostIdentity{host: "a", dir: dir}, zap.NewNop(), func(string) func(any) { return func(any) {} })
		watched = p.watch(os.Getpid())
	})
	if err == nil || watched == nil || watched == errExited {
		t.Errorf("adopt: %v, watch: %v", err, watched)
	}
	if _, err := os.Stat(file); err != nil {
		t.Errorf("the process's file: %v", err)
	}
}
