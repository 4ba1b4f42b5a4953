package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every command that calls an operation has --dry-run, and with it sends only dry runs and leaves no files.
func TestEveryChangeHasADryRun(t *testing.T) {
	d, dir := newLiar(t), t.TempDir()
	lines := maps.Clone(commandLines)
	lines["site accept"] = "ehr --directory /srv --quota 1G --token-file " + filepath.Join(dir, "token")
	lines["events export"] = filepath.Join(dir, "archive") + " --for visit"
	lines["guest restore-points"], lines["guest keys"] = "ehr --scan /srv", "ehr enter"
	lines["fault report"] = "ehr"
	exempt := map[string][]string{
		"interactive":                     {"console", "guest console", "guest screen"},
		"measures with guests of its own": {"bench", "demo", "demo keeper", "demo agent", "qualify", "qualify guest"},
		"a daemon or a part of one":       {"host", "daemon", "witness", "dataplane", "fork", "dataplane-events", "dataplane-tpm", "import-image", "serve-files"},
		"calls no operation": {"help", "vm run", "openapi", "guest screenshot", "events keys", "events verify", "config check", "version", "man-pages",
			"disk check", "disk create", "disk export", "disk import", "disk info", "disk resize", "encryption new-key", "support-bundle"},
	}
	for _, c := range leaves((&app{}).rootCommand()) {
		path := commandKey(c)
		line, known := lines[path]
		args := strings.Fields(path + " " + line)
		if c.Flag("dry-run") != nil {
			args = append(args, "--dry-run")
		} else if !known && !slices.Contains(slices.Concat(slices.Collect(maps.Values(exempt))...), path) {
			t.Errorf("pollux %s needs --dry-run, a command line to try, or an exemption", path)
		}
		if !known {
			continue
		}
		if i := slices.Index(args, "SCHEDULE"); i >= 0 {
			args[i] = "every 6h"
		}
		d.takeChanges()
		d.command(t, args)
		if changes := d.takeChanges(); len(changes) > 0 {
			t.Errorf("pollux %s sends %q without dry_run", strings.Join(args, " "), changes)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("dry runs have left %v", left)
	}
}

func (d *liar) takeChanges() (changes []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changes, d.changes = d.changes, nil
	return changes
}
