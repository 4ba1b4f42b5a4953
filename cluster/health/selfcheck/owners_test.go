package selfcheck

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
)

func TestForeignOwnersInTheDaemonsDirectories(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it gives files away")
	}
	dir := t.TempDir()
	cfg := config.Config{StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run")}
	agent := filepath.Join(dir, "fence_x")
	cfg.Fencing.Hosts = map[string]config.FenceDevice{"b": {Agent: agent}}
	if err := errors.Join(os.WriteFile(agent, nil, 0o755), os.MkdirAll(cfg.PKIDir(), 0o755), os.MkdirAll(cfg.ProcessDir(), 0o770)); err != nil {
		t.Fatal(err)
	}
	if found := insecurePaths(&cfg); len(found) != 0 {
		t.Errorf("%q", found)
	}
	if err := errors.Join(os.Chmod(cfg.RunDir, 0o777|os.ModeSticky), os.Chown(cfg.PKIDir(), 12345, 0), os.Chown(agent, 12345, 0)); err != nil {
		t.Fatal(err)
	}
	found := insecurePaths(&cfg)
	if len(found) != 3 || found[agent] == "" || !strings.Contains(found[cfg.RunDir], "chmod o-w") || !strings.Contains(found[cfg.PKIDir()], "user 12345") {
		t.Errorf("%q", found)
	}
	storage := t.TempDir()
	cfg.Storage = map[string]string{"fast": storage}
	if err := os.Chmod(storage, 0o777); err != nil || insecurePaths(&cfg)[storage] == "" {
		t.Errorf("world-writable storage is not reported (%v)", err)
	}
}
