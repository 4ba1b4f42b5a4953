package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// A machine's disks come together or not at all, and what is read of them is not read twice.
func TestDisksOfAMachineComeTogether(t *testing.T) {
	from, dir := t.TempDir(), filepath.Join(t.TempDir(), "guest")
	first, second := filepath.Join(from, "first.raw"), filepath.Join(from, "second.raw")
	data := bytes.Repeat([]byte("first"), 2048)
	if err := errors.Join(os.WriteFile(first, data, 0o600), os.WriteFile(second, []byte("<html>"), 0o600)); err != nil {
		t.Fatal(err)
	}
	possible := func() error { return nil }
	m := &importPlan{images: []sourceDisk{{source: first}, {}, {source: second, format: diskimage.QCOW2}}, spec: raftstate.Spec{Disks: make([]raftstate.DiskSpec, 3)}}
	if made, err := importDisks(t.Context(), io.Discard, dir, m, possible); err == nil || len(made) != 0 {
		t.Fatalf("%v were made of a web page: %v", made, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("before anything was read there is %v %v", left, err)
	}
	// The second one breaks off when the first is read.
	m.images[2].format = diskimage.Raw
	ctx, cancel := context.WithCancel(t.Context())
	ready, err := diskimage.Prepare(ctx, first, filepath.Join(dir, "disk0.raw"), diskimage.Options{Format: m.images[0].format})
	if err != nil {
		t.Fatal(err)
	}
	ready.Close()
	cancel()
	if _, err := importDisks(ctx, io.Discard, dir, m, possible); !errors.Is(err, context.Canceled) {
		t.Fatalf("an import that was ended: %v", err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "disk*")); err != nil || len(left) != 0 {
		t.Errorf("one disk of two has its name: %v %v", left, err)
	}
	// Hours later the cluster can't make the guest any more.
	gone := errors.New("no majority")
	if made, err := importDisks(t.Context(), io.Discard, dir, m, func() error { return gone }); !errors.Is(err, gone) || len(made) != 0 || !strings.Contains(err.Error(), "the same command to resume") {
		t.Fatalf("without a majority %v were made: %v", made, err)
	}
	made, err := importDisks(t.Context(), io.Discard, dir, m, possible)
	if err != nil || len(made) != 2 || m.spec.Disks[0].SizeBytes != uint64(len(data)) || m.spec.Disks[2].SizeBytes != 512 {
		t.Fatalf("%v %+v %v", made, m.spec.Disks, err)
	}
	if got, err := os.ReadFile(made[0]); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the disk differs: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("there is %v %v", left, err)
	}
	if _, err := importDisks(t.Context(), io.Discard, dir, m, possible); err == nil || !strings.Contains(err.Error(), "move it away") {
		t.Errorf("another guest's disks: %v", err)
	}
}

// A VM from an untrusted source can't pull in a file of this host, either by path or by link. An operator may name one.
func TestAPackageNamesNoFileOfThisHost(t *testing.T) {
	dir := t.TempDir()
	folder, secret := filepath.Join(dir, "ehr"), filepath.Join(dir, "secret")
	if err := errors.Join(os.Mkdir(folder, 0o700), os.WriteFile(secret, []byte("x"), 0o600), os.WriteFile(filepath.Join(folder, "ehr.vmdk"), nil, 0o600),
		os.Symlink(secret, filepath.Join(folder, "link.vmdk"))); err != nil {
		t.Fatal(err)
	}
	for source, good := range map[string]bool{"ehr.vmdk": true, secret: false, "../secret": false, "link.vmdk": false} {
		for _, packed := range []bool{true, false} {
			path, err := findImage(folder, domain.Disk{Name: "disk1", Source: source, Bundled: packed})
			if want := good || !packed; (err == nil) != want || want && path == "" || !want && !strings.Contains(err.Error(), "--image disk1=") {
				t.Errorf("%s, packed: %v: %q, %v", source, packed, path, err)
			}
		}
	}
}
