package eventtrace

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// cores are the files in which a core takes its events, and what it calls them there.
var cores = map[string]string{"lockstep/primaryfsm/primaryfsm.go": "ev", "replica/replicafsm/replicafsm.go": "e"}

// Build builds the test binary of a package of the module at root, with cores that report their events to Saw.
func Build(t *testing.T, root, pkg string) (binary string) {
	t.Helper()
	root, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	replace := map[string]string{}
	for file, event := range cores {
		b, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		text, step := string(b), "func (c *Core) Step("+event+" Event) []Action {"
		if strings.Count(text, step) != 1 {
			t.Fatalf("%s does not have %q any more", file, step)
		}
		text = strings.Replace(text, step, step+" eventtrace.Saw(c.self, "+event+");", 1)
		text = strings.Replace(text, "import (", "import (\"github.com/pollux-ha/pollux/tests/sim/eventtrace\";", 1)
		changed := filepath.Join(dir, strings.ReplaceAll(file, "/", "+"))
		if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		replace[filepath.Join(root, file)] = changed
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "heard.test")
	if err := os.WriteFile(overlay, b, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-overlay", overlay, "-o", binary, pkg)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return binary
}
