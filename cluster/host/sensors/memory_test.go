package sensors

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
)

func TestKernelMemoryIsRead(t *testing.T) {
	if m := ReadMemory("/proc"); m.Total == 0 || m.Available == 0 || m.Available > m.Total {
		t.Errorf("%+v", m)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"meminfo": "MemTotal:  2000 kB\nMemAvailable:\t70 kB\nodd\n", "vmstat": "oom_kill 4\nx y\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if m := ReadMemory(dir); m != (diagnosis.Memory{Total: 2000, Available: 70, Kills: 4}) {
		t.Errorf("%+v", m)
	}
}
