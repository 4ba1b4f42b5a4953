package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
)

// equalDisks is an OVA of a BIOS machine with two disks of 1 MiB: "data", and then the bootable "system".
func equalDisks(t *testing.T) string {
	content := map[string][]byte{"data": make([]byte, 1<<20), "system": make([]byte, 1<<20)}
	copy(content["data"][4096:], "records")
	mbr := content["system"]
	copy(mbr, "\xfa\x31\xc0\x8e\xd0"+strings.Repeat("\x90", 400))
	copy(mbr[446:], "\x80\x00\x02\x00\x83\xfe\xff\xff\x01\x00\x00\x00\x00\x02\x00\x00")
	copy(mbr[462:], "\x00\x00\x02\x00\xef\xfe\xff\xff\x00\x04\x00\x00\x00\x02\x00\x00")
	copy(mbr[510:], "\x55\xaa")
	var files, disks, items string
	for i, name := range []string{"data", "system"} {
		files += fmt.Sprintf(`<File id="%s" href="%[1]s"/>`, name)
		disks += fmt.Sprintf(`<Disk diskId="%s" fileRef="%[1]s" capacity="1048576"/>`, name)
		items += fmt.Sprintf(`<Item><AddressOnParent>%d</AddressOnParent><ElementName>%s</ElementName><HostResource>ovf:/disk/%[2]s</HostResource>`+
			`<InstanceID>1%[1]d</InstanceID><Parent>3</Parent><ResourceType>17</ResourceType></Item>`, i, name)
	}
	content["vm.ovf"] = []byte(`<Envelope><References>` + files + `</References><DiskSection>` + disks + `</DiskSection><VirtualSystem id="vm"><VirtualHardwareSection>` +
		`<Item><InstanceID>3</InstanceID><ResourceType>6</ResourceType></Item>` + items + `</VirtualHardwareSection></VirtualSystem></Envelope>`)
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	var err error
	for _, name := range []string{"vm.ovf", "data", "system"} {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content[name]))}))
		_, failed := w.Write(content[name])
		err = errors.Join(err, failed)
	}
	path := filepath.Join(t.TempDir(), "vm.ova")
	if err = errors.Join(err, w.Close(), os.WriteFile(path, b.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestDisksOfEqualSizeKeepTheReviewedOrder(t *testing.T) {
	path := equalDisks(t)
	job := images.ImportJob{Kind: images.OVA, File: path, Describe: true, NoFUSE: true}
	reviewed, err := importImage(t.Context(), job, nil)
	if err != nil || reviewed.FirstDisk != "system" {
		t.Fatalf("%+v, %v", reviewed, err)
	}
	reviewed.Spec.Firmware, job.Describe = raftstate.FirmwareUEFI, false
	for given, want := range map[string]string{"": "system", "system": "system", "data": "data"} {
		job.Options = images.ImportOptions{Spec: &reviewed.Spec, FirstDisk: given}
		if plan, err := importImage(t.Context(), job, nil); err != nil || plan.FirstDisk != want {
			t.Errorf("first_disk = %q: %+v, %v", given, plan, err)
		}
	}
}

func TestAHyperVExportWithACheckpointIsRefused(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"ehr.vhdx", "ehr_00000000-0000-4000-8000-000000000001.avhdx"} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := new(importer).hyperVInstructions(t.Context(), "ehr", filepath.Join(dir, "vm.vmcx")); !errors.Is(err, diskimage.ErrSnapshots) {
		t.Error(err)
	}
}
