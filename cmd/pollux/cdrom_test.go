package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDriveOptions(t *testing.T) {
	for line, want := range map[string]any{
		"--os windows":            raftstate.CDROM{},
		"--cdrom /a":              raftstate.CDROM{Drive: true, Medium: "/a"},
		"--cdrom /a --os windows": raftstate.CDROM{Drive: true, Medium: "/a", Bus: "sata"},
		"--cdrom-bus virtio --cdrom /a --os windows": raftstate.CDROM{Drive: true, Medium: "/a", Bus: "virtio"},
		"--cdrom none --cdrom /b":                    raftstate.CDROM{Drive: true, Bus: "sata", Second: raftstate.Disc{Medium: "/b"}},
		"--cdrom /a --cdrom /b --cdrom /c":           "at most two",
		"--cdrom /a --cdrom-bus nvme":                "expected virtio or sata",
	} {
		var s guestSettings
		var spec raftstate.Spec
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.SetOutput(io.Discard)
		s.flags(f)
		err := f.Parse(strings.Fields(line))
		if err == nil {
			err = s.applyTo(&spec, f.Changed)
		}
		if wantText, refused := want.(string); refused != (err != nil) || refused && !strings.Contains(err.Error(), wantText) || !refused && spec.CDROM != want {
			t.Errorf("%s: %+v, %v", line, spec.CDROM, err)
		}
	}
	if d, err := parseDisk("size=1G,bus=nvme"); err != nil || d.Bus != raftstate.BusNVMe {
		t.Errorf("%+v, %v", d, err)
	}
	if r, err := (&hardwareFlags{buses: []string{"1=nvme"}}).request(); err != nil || !slices.Equal(r.DiskBuses, []raftstate.Bus{"", "nvme"}) {
		t.Errorf("%+v, %v", r, err)
	}
	for _, bad := range []string{"bus=scsi", "bus"} {
		if _, err := parseDisk("size=1G," + bad); err == nil {
			t.Errorf("%s is taken", bad)
		}
	}
}

func TestDrivesOfVMRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.iso")
	writeISO(t, path, 20)
	for _, c := range []struct {
		o        vmOptions
		sata     bool
		wantText string
	}{
		{o: vmOptions{cdroms: []string{path}}},
		{o: vmOptions{cdroms: []string{path}, windows: true}, sata: true},
		{o: vmOptions{cdroms: []string{path, path}}, sata: true},
		{o: vmOptions{cdroms: []string{path, path}, cdromBus: "virtio"}, wantText: "has one drive"},
		{o: vmOptions{cdroms: []string{path, path, path}}, wantText: "at most two"},
		{o: vmOptions{cdromBus: "sata"}, wantText: "requires --cdrom"},
	} {
		first, second := &cdrom{}, &cdrom{}
		got, err := c.o.drives(first, second)
		if (err != nil) != (c.wantText != "") || err != nil && !strings.Contains(err.Error(), c.wantText) || err == nil && (got.SATA != c.sata || got.Media[len(c.o.cdroms)-1] == nil) {
			t.Errorf("%q on %q: %+v, %v", c.o.cdroms, c.o.cdromBus, got, err)
		}
		first.Close()
		second.Close()
	}
}
