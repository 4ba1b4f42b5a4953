package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
)

// A process is outdated once its binary is replaced, as in an upgrade.
func TestOutdatedProcess(t *testing.T) {
	sleep, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "program")
	install := func() {
		t.Helper()
		b, err := os.ReadFile(sleep)
		if err == nil {
			err = os.WriteFile(binary+".new", b, 0o700)
		}
		if err == nil {
			err = os.Rename(binary+".new", binary)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	install()
	p := exec.Command(binary, "600")
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = p.Process.Kill(), p.Wait() }()
	d := NewHost(&config.Config{Program: []string{binary}}, zap.NewNop())
	if d.Outdated(p.Process.Pid) {
		t.Error("a process is outdated although it runs the current binary")
	}
	install()
	if !d.Outdated(p.Process.Pid) {
		t.Error("a process is not outdated although its binary was replaced")
	}
}
