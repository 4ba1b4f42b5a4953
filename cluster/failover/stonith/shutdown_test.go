package stonith

import (
	"os"
	"path/filepath"
	"testing"
)

// A host is shutting down if systemd reports so, and not if systemd can't be queried.
func TestSystemdStops(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		output, code string
		stops, bad   bool
	}{
		{"stopping", "1", true, false}, {"running", "0", false, false}, {"degraded", "1", false, false}, {"maintenance", "1", false, false}, {"", "1", false, true},
	} {
		binary := filepath.Join(dir, "systemctl-"+c.output)
		script := "#!/bin/sh\n[ \"$1\" = is-system-running ] && echo " + c.output + "\nexit " + c.code + "\n"
		if err := os.WriteFile(binary, []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		if stops, err := (systemd{dir, binary}).stops(t.Context()); stops != c.stops || err != nil != c.bad {
			t.Errorf("%q: %v %v", c.output, stops, err)
		}
		if stops, err := (systemd{filepath.Join(dir, "no-systemd"), binary}).stops(t.Context()); stops || err != nil {
			t.Errorf("%q on a machine without systemd: %v %v", c.output, stops, err)
		}
	}
	if stops, err := (systemd{dir, filepath.Join(dir, "nothing")}).stops(t.Context()); stops || err == nil {
		t.Errorf("without systemctl: %v %v", stops, err)
	}
}
