package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A user who builds with an older distribution's Go learns which version is needed.
func TestOldGoIsNamed(t *testing.T) {
	mod := files(t, "go.mod")["go.mod"]
	_, rest, _ := strings.Cut(mod, "\ngo ")
	needed := strings.Join(strings.Split(strings.Fields(rest)[0], ".")[:2], ".")
	for version, good := range map[string]bool{"go1.19.8": false, "go1.20": false, "go1.9.2": false, "go1.21.0": true, "go1.26.1": true, "": false} {
		fakeGo := filepath.Join(t.TempDir(), "go")
		if err := os.WriteFile(fakeGo, []byte("#!/bin/sh\necho "+version+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("sh", filepath.Join(root, "tests", "setup.sh"), "go", fakeGo).CombinedOutput()
		if (err == nil) != good || !good && !strings.Contains(string(out), "Go "+needed) {
			t.Errorf("%q: %v %s", version, err, out)
		}
	}
}
