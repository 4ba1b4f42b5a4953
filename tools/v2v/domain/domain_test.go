package domain

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
)

func read(t testing.TB, name string) []byte {
	b, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func parse(t testing.TB, text string) *Domain {
	t.Helper()
	d, err := Parse([]byte(text), Options{})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestLibvirt(t *testing.T) {
	d := parse(t, string(read(t, "radiology.xml")))
	left := d.Left
	d.Left = nil
	want := &Domain{
		Name: "radiology", MemoryBytes: 4 << 30, CPUs: 2, CPU: "host", Firmware: true, OnPanic: "keep", LocalTime: true, UUID: "b6b1c7a4-0f5e-4a51-8a44-0c1d2e3f4a5b",
		Disks: []Disk{
			{Name: "vda", Source: "/srv/radiology.qcow2", Format: "qcow2", Serial: "IMAGES-1", Device: "vda", Boots: true},
			{Name: "sda", Source: "/dev/vg0/archive", Format: "raw", ReadOnly: true, Device: "sda", Foreign: true},
		},
		Nets: []Net{{MAC: "52:54:00:aa:bb:01", Network: "default", Queues: 2}, {MAC: "52:54:00:aa:bb:02", Network: "modality", Foreign: true}},
	}
	if !reflect.DeepEqual(d, want) {
		t.Errorf("got  %+v\nwant %+v", d, want)
	}
	// What changes the guest is reported, and nothing else.
	expect(t, left, "<currentMemory>", "<nvram>/var/lib/libvirt/qemu/nvram/radiology_VARS.fd", `<features>: <hyperv mode="custom">`, `<cpu mode="host-passthrough">`,
		"<cpu>: <topology>", `<disk type="file" device="cdrom">`,
		`<graphics type="vnc">`, "<video>", `<hostdev type="pci" mode="subsystem">`, `<watchdog model="ib700">`, `<launchSecurity type="sev">`)
}

func TestOVF(t *testing.T) {
	d := parse(t, string(read(t, "archive.ovf")))
	left := d.Left
	d.Left = nil
	want := &Domain{Name: "archive", MemoryBytes: 512 << 20, CPUs: 2, Firmware: true,
		Disks: []Disk{{Name: "disk", Source: "archive-disk1.vmdk", Bundled: true, SizeBytes: 8 << 20, Foreign: true}}, Nets: []Net{{Network: "VM Network", Foreign: true}}}
	if !reflect.DeepEqual(d, want) {
		t.Errorf("got  %+v\nwant %+v", d, want)
	}
	expect(t, left, "\"card\" (resource type 24)")
}

func expect(t *testing.T, left []Left, want ...string) {
	t.Helper()
	found := map[string]bool{}
	for _, l := range left {
		found[l.What] = true
		if l.Why == "" {
			t.Errorf("%s is left out without a reason", l.What)
		}
	}
	for _, w := range want {
		if !found[w] {
			t.Errorf("nothing is reported about %s; the notes are %v", w, left)
		}
	}
	if len(left) != len(want) {
		t.Errorf("%d things are left out, not %d: %v", len(left), len(want), left)
	}
}

func FuzzDescriptions(f *testing.F) {
	f.Add(read(f, "radiology.xml"))
	f.Add(read(f, "archive.ovf"))
	f.Add(read(f, "dictation.vmx"))
	f.Add(read(f, "laboratory.conf"))
	f.Add([]byte("<domain><memory>1</memory><devices><disk/></devices></domain>"))
	f.Add([]byte("\xff\xfe<\x00d\x00o\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := Parse(b, Options{})
		if err != nil {
			if d != nil || !errors.Is(err, ErrDescription) {
				t.Fatalf("%+v, and an error of no kind: %v", d, err)
			}
			return
		}
		if d.MemoryBytes < MinMemory || d.CPUs < 1 || len(d.Disks) > maxDevices || len(d.Left) > maxNotes+3 {
			t.Fatalf("it is no machine: %+v", d)
		}
		for _, k := range d.Disks {
			if k.Name == "" {
				t.Fatalf("a disk without a name: %+v", k)
			}
		}
	})
}

func TestLibvirtOnPoweroff(t *testing.T) {
	d := parse(t, strings.Replace(string(read(t, "radiology.xml")), "<on_poweroff>destroy", "<on_poweroff>restart", 1))
	if d.OnPoweroff != "restart" {
		t.Errorf("policy %q", d.OnPoweroff)
	}
}
