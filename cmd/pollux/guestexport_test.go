package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

func TestWhatIsWrongWithAnExportsCommandLine(t *testing.T) {
	for argLine, want := range map[string]string{
		"": "after --", "ehr restic": "after --", "-- ehr restic": "after --", "../x": "a guest's name", "ehr --sums f": "specify one after",
		"ehr --room 0": "buffer must be between", "ehr --room much": "expected a size", "ehr --timeout 8d": "and 7 days", "ehr --stop --room 1G": "cannot be combined with other", "ehr --stop -- true": "cannot be combined with other",
	} {
		var out bytes.Buffer
		cmd := (&app{}).rootCommand()
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(append([]string{"--socket", filepath.Join(t.TempDir(), "none"), "guest", "export"}, strings.Fields(argLine)...))
		if err := cmd.ExecuteContext(t.Context()); exitCode(err) != exitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", argLine, err, want)
		}
	}
}
