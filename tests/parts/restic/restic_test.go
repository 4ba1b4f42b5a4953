// Package restic has Debian's restic and nbdcopy back up an export, with the manual's script.
package restic

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tools/nbdexport"
)

// cut is a disk whose snapshot has ended by the time its second half is read.
type cut struct {
	*bytes.Reader
	end context.CancelCauseFunc
}

func (c cut) ReadAt(p []byte, off int64) (int, error) {
	if off < c.Size()/2 {
		return c.Reader.ReadAt(p, off)
	}
	c.end(errors.New("the guest was taken over"))
	return 0, io.ErrUnexpectedEOF
}

func TestResticBacksUpAnExport(t *testing.T) {
	parts.Need(t, "restic", "nbdcopy", "qemu-nbd")
	manual, err := os.ReadFile("../../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, script, _ := strings.Cut(string(manual), "pollux guest export ehr -- bash -ec '")
	script, _, found := strings.Cut(script, "'")
	if !found {
		t.Fatal("the manual has no such command")
	}
	dir := t.TempDir()
	t.Setenv("RESTIC_REPOSITORY", filepath.Join(dir, "repository"))
	t.Setenv("RESTIC_CACHE_DIR", filepath.Join(dir, "cache"))
	t.Setenv("RESTIC_PASSWORD", rand.Text())
	restic := func(args ...string) []byte {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "restic", args...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("restic %v: %v", args, err)
		}
		return out
	}
	backUp := func(m nbdexport.Snapshot) error {
		e, err := nbdexport.Prepare(nbdexport.Options{Guest: "ehr", Dir: filepath.Join(dir, "s"), Program: []string{"bash", "-ec", script}, Stdout: t.Output(), Stderr: t.Output()})
		if err != nil {
			return err
		}
		defer e.Close()
		return e.Serve(t.Context(), m, func([]nbdexport.Served) {})
	}
	restic("init")

	disks := map[string][]byte{"disk0": make([]byte, 32<<20), "vars": make([]byte, 528<<10)}
	var whole nbdexport.Snapshot
	for name, data := range disks {
		rand.Read(data[:len(data)*3/4])
		whole.Disks = append(whole.Disks, nbdexport.Disk{Name: name, ReaderAt: bytes.NewReader(data), Size: int64(len(data))})
	}
	if err := backUp(whole); err != nil {
		t.Fatal(err)
	}

	// What restic has got of an export that ends in the middle does not become its latest snapshot.
	over, end := context.WithCancelCause(t.Context())
	half := nbdexport.Disk{Name: "disk0", ReaderAt: cut{bytes.NewReader(disks["disk0"]), end}, Size: int64(len(disks["disk0"]))}
	err = backUp(nbdexport.Snapshot{Disks: []nbdexport.Disk{half}, Done: over.Done(), Err: func() error { return context.Cause(over) }})
	if err == nil || !strings.Contains(err.Error(), "taken over") {
		t.Errorf("an export that ends in the middle: %v", err)
	}
	// Nor does what it has got of an nbdcopy that dies.
	if err := os.WriteFile(filepath.Join(dir, "nbdcopy"), []byte("#!/bin/sh\nhead -c 1000000 /dev/zero\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if backUp(whole) == nil {
		t.Error("an export succeeds although nbdcopy has failed")
	}
	var snapshots []struct{ ID string }
	if err := json.Unmarshal(restic("snapshots", "--json"), &snapshots); err != nil || len(snapshots) != len(disks) {
		t.Errorf("%d snapshots of %d disks, %v", len(snapshots), len(disks), err)
	}
	for name, data := range disks {
		if file := "/ehr-" + name + ".raw"; !bytes.Equal(restic("dump", "--path", file, "latest", file), data) {
			t.Errorf("restic gives back another %s", name)
		}
	}
}
