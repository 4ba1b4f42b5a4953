package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

// Invalid options are reported before any daemon is contacted.
func TestWrongDrills(t *testing.T) {
	for options, want := range map[string]string{
		"--probe tcp:1":               "both --address and --probe",
		"--address 10.0.0.5/24":       "both --address and --probe",
		"--stop --timeout 1m":         "cannot be combined with other",
		"--stop --schedule off":       "cannot be combined with other",
		"--schedule off --card 1":     "cannot be combined with other",
		"--schedule=":                 `or "off"`,
		"--zone UTC":                  "requires --schedule",
		"--timeout 10ms":              "at least 1s",
		"--compare 10ms":              "0 or at least 1s",
		"--compare -1s":               "0 or at least 1s",
		"--stop --compare 1m":         "cannot be combined with other",
		"--room 0":                    "expected a size",
		"--room 99999999999999999999": "expected a size",
	} {
		p := &app{}
		root := p.rootCommand()
		var out bytes.Buffer
		root.SetErr(&out)
		args := append([]string{"--socket", filepath.Join(t.TempDir(), "none"), "guest", "drill", "ehr"}, strings.Fields(options)...)
		if code := p.execute(t.Context(), root, args); code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d: %s", options, code, &out)
		}
	}
}
