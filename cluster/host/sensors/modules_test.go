package sensors

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/fencing/edac"
)

// Errors from before the first poll don't count, nor do those of a host that is already quarantined for them.
func TestModules(t *testing.T) {
	cfg := hostConfig()
	cfg.SysDir = t.TempDir()
	dir := filepath.Join(cfg.SysDir, edac.Path, "mc0")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	m := NewModules(cfg, zap.NewNop())
	most := cfg.Predict.CorrectableErrors
	for i, c := range []struct {
		counter int
		keptOut bool
		want    string // a part of it
	}{
		{1000, false, ""}, {1000 + most - 1, false, ""}, {1000 + most, false, "memory module mc0 has had " + strconv.Itoa(most) + " corrected errors"},
		{1000 + 2*most - 1, false, ""}, {1000 + 3*most, true, ""}, {1000 + 3*most + 1, false, ""},
	} {
		if err := os.WriteFile(filepath.Join(dir, "ce_count"), []byte(strconv.Itoa(c.counter)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if why := m.Count(m.Poll(), c.keptOut); (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
			t.Errorf("poll %d: %q, expected %q", i, why, c.want)
		}
	}
}
