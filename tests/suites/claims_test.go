package main

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

func TestClaimsFollowThePasses(t *testing.T) {
	l, errList := readList(os.DirFS("../.."))
	page, errPage := os.ReadFile("../../" + claimsFile)
	recorded, err := os.ReadFile("../../" + passesFile)
	if err = errors.Join(err, errList, errPage); err != nil {
		t.Fatal(err)
	}
	passes := map[string]pass{}
	for line := range strings.Lines(string(recorded)) {
		if name, p, err := parsePass(line); err == nil {
			passes[name] = p
		}
	}
	if l.withStatus(string(page), passes) != string(page) {
		t.Errorf("%s differs from %s: run `make check MINUTES=0`", claimsFile, passesFile)
	}
	for _, row := range claimRow.FindAllStringSubmatch(string(page), -1) {
		for _, m := range quoted.FindAllStringSubmatch(row[2], -1) {
			if l.jobOf(m[1]) == "" {
				t.Errorf("%s cites %s, which no job runs", claimsFile, m[1])
			}
		}
	}

	passes = map[string]pass{"test": {commit: "new", at: time.Unix(2, 0)}, "member": {commit: "old", at: time.Unix(1, 0)}, "model": {commit: revoked, at: time.Unix(3, 0)}}
	passes["e2e-console"] = pass{commit: "browser"} // a shard of e2e-kvm also lists its tests, but skips them
	for names, want := range map[string]string{
		"`TestClaimsFollowThePasses`": "new", "`test`, `TestBackupPolicies`": "old", "`test`, `TestSmoke`": "**none**", "`test`, `model`": "**failed**", "`TestScale`": "**none**",
		"`TestImportingAnOVFByClicking`": "browser",
	} {
		if row := "| claim | " + names + " | "; l.withStatus(row+"x |", passes) != row+want+" |" {
			t.Errorf("%s: want %s", l.withStatus(row+"x |", passes), want)
		}
	}
}
