package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

// What makes no sense is said before any daemon is asked.
func TestWrongDrills(t *testing.T) {
	for options, want := range map[string]string{
		"--probe tcp:1":               "both --address and --probe",
		"--address 10.0.0.5/24":       "both --address and --probe",
		"--stop --timeout 1m":         "go with no option",
		"--stop --schedule off":       "go with no option",
		"--schedule off --card 1":     "go with no option",
		"--schedule=":                 `or "off"`,
		"--zone UTC":                  "goes with --schedule",
		"--timeout 10ms":              "at least 1s",
		"--compare 10ms":              "at least 1s, or 0",
		"--compare -1s":               "at least 1s, or 0",
		"--stop --compare 1m":         "go with no option",
		"--room 0":                    "give a size",
		"--room 99999999999999999999": "give a size",
	} {
		p := &program{}
		root := p.rootCommand()
		var out bytes.Buffer
		root.SetErr(&out)
		args := append([]string{"--socket", filepath.Join(t.TempDir(), "none"), "guest", "drill", "ehr"}, strings.Fields(options)...)
		if code := p.execute(t.Context(), root, args); code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d: %s", options, code, &out)
		}
	}
}
