package diskimage

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestOnlyTheLatestStateIsImported(t *testing.T) {
	needTool(t)
	const (
		flat     = "qemu-img create -f vmdk -o subformat=monolithicFlat ehr.vmdk 1M; "
		snapshot = "qemu-img create -f vmdk -b ehr.vmdk -F vmdk ehr-000001.vmdk; "
		qcow2    = "qemu-img create -f qcow2 ehr.qcow2 1M; "
	)
	for name, c := range map[string]struct {
		script, image string
		want          error
		names         string
	}{
		"VMDK":                   {flat + snapshot, "ehr.vmdk", ErrSnapshots, "ehr-000001.vmdk"},
		"its flat extent":        {flat + snapshot, "ehr-flat.vmdk", ErrSnapshots, "ehr-000001.vmdk"},
		"a link to it":           {"qemu-img create -f vmdk ehr.vmdk 1M; " + snapshot + "mkdir x; ln -s ../ehr.vmdk x/disk.vmdk", "x/disk.vmdk", ErrSnapshots, "ehr-000001.vmdk"},
		"a lost descriptor":      {flat + "echo x >ehr-000002-sesparse.vmdk", "ehr.vmdk", ErrSnapshots, "sesparse"},
		"another disk's":         {flat + snapshot + "qemu-img create -f vmdk ehr_1.vmdk 1M", "ehr_1.vmdk", nil, ""},
		"a flattened copy":       {flat + snapshot + "echo x >ehr-000001-delta.vmdk; qemu-img convert -O qcow2 ehr-000001.vmdk ehr.qcow2", "ehr.qcow2", nil, ""},
		"a qcow2 overlay":        {qcow2 + "qemu-img create -f qcow2 -u -b /var/lib/libvirt/images/ehr.qcow2 -F qcow2 ehr.monday 1M", "ehr.qcow2", ErrSnapshots, "ehr.monday"},
		"an overlay on raw":      {"truncate -s 1M ehr.img; qemu-img create -f qed -b ehr.img -F raw top", "ehr.img", ErrSnapshots, "top"},
		"a pipe beside it":       {qcow2 + "mkfifo pipe", "ehr.qcow2", nil, ""},
		"a Hyper-V checkpoint":   {"qemu-img create -f vhdx ehr.vhdx 8M; echo x >EHR_0A1B2C3D-0000-4000-8000-000000000001.avhdx", "ehr.vhdx", ErrSnapshots, ".avhdx"},
		"a Parallels snapshot":   {"qemu-img create -f parallels a.hds 1M; cp a.hds b.hds; touch DiskDescriptor.xml", "a.hds", ErrSnapshots, "b.hds"},
		"Workstation's lock":     {flat + "mkdir ehr.vmdk.lck", "ehr.vmdk", ErrRunning, "ehr.vmdk.lck"},
		"ESXi's lock on NFS":     {flat + "touch .lck-0a00000000000000", "ehr-flat.vmdk", ErrRunning, ".lck-"},
		"a swap file":            {"qemu-img create -f vmdk ehr_1.vmdk 1M; touch ehr-1a2b3c4d.vswp", "ehr_1.vmdk", ErrRunning, ".vswp"},
		"suspended":              {flat + "touch ehr.vmss", "ehr.vmdk", ErrRunning, "ehr.vmss"},
		"an open tab, other VMs": {flat + "mkdir ehr.vmx.lck; touch eh.vmss other-1a2b3c4d.vswp", "ehr.vmdk", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			shell(t, dir, c.script)
			_, err := Import(t.Context(), filepath.Join(dir, c.image), filepath.Join(t.TempDir(), "disk"), Options{})
			if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.names) {
				t.Errorf("got %v, want %v that names %q", err, c.want, c.names)
			}
		})
	}
}

// qemu-img creates none of these snapshots, so each is a base image with a patched header.
func TestSnapshotsAreFoundByTheirHeaders(t *testing.T) {
	needTool(t)
	for format, makeChild := range map[string]func(b []byte){
		"vdi": func(b []byte) {
			le.PutUint32(b[76:], 4)
			copy(b[424:440], b[392:408])
		},
		"vpc": func(b []byte) {
			be.PutUint32(b[60:], vhdDifference)
			copy(b[SectorBytes+40:], b[68:84])
		},
		"vhdx": func(b []byte) {
			table := b[bytes.Index(b, []byte("metadata")):]
			items, at := le.Uint16(table[10:]), 128<<10
			le.PutUint16(table[10:], items+1)
			copy(table[32+32*items:], vhdxParentLocator)
			le.PutUint32(table[32+32*items+16:], uint32(at))
			locator := table[at:]
			le.PutUint16(locator[18:], 1)
			for i, text := range []string{"relative_path", `..\base`} {
				le.PutUint32(locator[20+4*i:], uint32(100+100*i))
				le.PutUint16(locator[28+2*i:], uint16(2*len(text)))
				for k, unit := range utf16.Encode([]rune(text)) {
					le.PutUint16(locator[100+100*i+2*k:], unit)
				}
			}
		},
	} {
		dir := t.TempDir()
		shell(t, dir, "mkdir Snapshots; for f in base other; do qemu-img create -f "+format+" $f 8M; done")
		child := readFile(t, filepath.Join(dir, "base"))
		makeChild(child)
		if err := os.WriteFile(filepath.Join(dir, "Snapshots", "child"), child, 0o600); err != nil {
			t.Fatal(err)
		}
		for image, want := range map[string]error{"base": ErrSnapshots, "other": nil} {
			if err := CheckLatest(filepath.Join(dir, image), Options{}); !errors.Is(err, want) {
				t.Errorf("%s, %s: %v", format, image, err)
			}
		}
	}
}

// overwrite changes a file in place. The clock of some file systems is coarse, so it sets the time.
func overwrite(t *testing.T, path string, modified time.Time) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("changed"), 5000)
		err = errors.Join(err, f.Close(), os.Chtimes(path, time.Time{}, modified))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestAnImportFailsIfItsSourceChanges(t *testing.T) {
	needTool(t)
	for image, written := range map[string]string{"raw": "raw", "ehr.vmdk": "ehr-flat.vmdk"} {
		dir := t.TempDir()
		full(t, filepath.Join(dir, "raw"))
		shell(t, dir, "qemu-img convert -O vmdk -o subformat=monolithicFlat raw ehr.vmdk")
		target := filepath.Join(dir, "target")
		o := Options{piece: 1 << 20, Progress: func(_, _ int64) { overwrite(t, filepath.Join(dir, written), time.Now().Add(time.Hour)) }}
		if _, err := Import(t.Context(), filepath.Join(dir, image), target, o); !errors.Is(err, ErrChanged) {
			t.Errorf("%s: %v", image, err)
		}
		if _, err := os.Stat(target); err == nil {
			t.Errorf("%s: the torn copy exists", image)
		}
		nothingLeft(t, dir)
	}
}

// The first disk of a VM waits for hours while the others are copied.
func TestACommitFailsIfTheSourceHasChanged(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	full(t, image)
	p, err := Prepare(t.Context(), image, filepath.Join(dir, "target"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	overwrite(t, image, time.Now().Add(time.Hour))
	if _, err := p.Commit(); !errors.Is(err, ErrChanged) {
		t.Error(err)
	}
	p.Close()
	nothingLeft(t, dir)
}

func TestAResumedImportNoticesAChangeThatKeptTheTime(t *testing.T) {
	dir := t.TempDir()
	image, target, o := filepath.Join(dir, "image"), filepath.Join(dir, "target"), Options{piece: 1 << 20}
	full(t, image)
	before, err := os.Stat(image)
	if err != nil {
		t.Fatal(err)
	}
	breakOff(t, image, target, o)
	for now := before; changeTime(now) == changeTime(before); now, _ = os.Stat(image) {
		overwrite(t, image, before.ModTime())
	}
	if _, err := Import(t.Context(), image, target, o); err != nil || !bytes.Equal(readFile(t, target), readFile(t, image)) {
		t.Errorf("the disk is a mixture: %v", err)
	}
}
