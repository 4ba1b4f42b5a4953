package raftstate

import (
	"slices"
	"strings"
	"testing"
)

// The medium changes while the guest runs, in its term. A drive comes only to a guest that is stopped.
func TestSetCDROM(t *testing.T) {
	w := newWorld(t)
	put := Command{Kind: SetCDROM, ID: "put", CDROM: CDROM{Drive: true, Medium: "/srv/a.iso", UserFile: true}}
	eject := Command{Kind: SetCDROM, CDROM: CDROM{Drive: true}}
	w.must(Command{Kind: Create, Spec: spec()}, Command{Kind: Start, By: a1})
	if why := w.refused(Command{Kind: SetCDROM, CDROM: put.CDROM}); !strings.Contains(why, "while it is stopped") {
		t.Error(why)
	}
	w.must(Command{Kind: Stop, By: a1}, Command{Kind: SetDesired, Desired: DesiredStopped})
	if a := w.must(eject); a.Spec.CDROM != eject.CDROM {
		t.Errorf("%+v", a.Spec.CDROM)
	}
	before := w.must(Command{Kind: Start, By: a2})
	if a := w.must(put); a.Spec.CDROM != put.CDROM || a.Term != before.Term {
		t.Errorf("%+v", a)
	}
	if before.Spec.CDROM.Medium != "" {
		t.Error("an earlier assignment has changed")
	}
	w.must(eject)
	if why := w.refused(put); !strings.Contains(why, "superseded") {
		t.Errorf("a late copy of the first command: %s", why)
	}
	for _, bad := range []CDROM{{}, {Medium: "/srv/a.iso"}, {Drive: true, Medium: "/" + strings.Repeat("a", MaxTextBytes)}} {
		w.refused(Command{Kind: SetCDROM, CDROM: bad})
	}
}

// A command for one drive leaves the other alone. The bus changes only while the guest is stopped.
func TestDrivesOnSATA(t *testing.T) {
	w := newWorld(t)
	driveCommand := func(drive int, medium string, bus Bus) Command {
		return Command{Kind: SetCDROM, Drive: drive, CDROM: CDROM{Drive: true, Medium: medium, Bus: bus}}
	}
	refuses := func(c Command, wantText string) {
		t.Helper()
		if why := w.refused(c); !strings.Contains(why, wantText) {
			t.Errorf("%+v: %s", c.CDROM, why)
		}
	}
	w.must(Command{Kind: Create, Spec: spec()}, driveCommand(0, "/srv/a.iso", ""))
	refuses(driveCommand(1, "/srv/b.iso", ""), "on the bus sata")
	refuses(driveCommand(0, "", BusNVMe), "virtio or sata")
	second := driveCommand(1, "/srv/b.iso", BusSATA)
	second.ID = "second"
	w.must(second, Command{Kind: Start, By: a1})
	if a := w.must(driveCommand(0, "/srv/c.iso", "")); !slices.Equal(a.Spec.CDROM.Discs(), []Disc{{Medium: "/srv/c.iso"}, {Medium: "/srv/b.iso"}}) {
		t.Errorf("%+v", a.Spec.CDROM)
	}
	refuses(driveCommand(2, "", ""), "no guest has a drive 2")
	refuses(driveCommand(-1, "", ""), "no guest has a drive -1")
	refuses(driveCommand(0, "", BusVirtio), "out of drive 1 first")
	w.must(driveCommand(1, "", ""))
	refuses(second, "superseded")
	refuses(driveCommand(0, "", BusVirtio), "only while it is stopped")
	sata := w.must(Command{Kind: Stop, By: a1}, Command{Kind: SetDesired, Desired: DesiredStopped})
	if a := w.must(driveCommand(0, "", BusVirtio)); a.Spec.CDROM != (CDROM{Drive: true}) || len(a.Spec.HardwareDifferences(sata.Spec)) == 0 {
		t.Errorf("%+v, or the memory of the machine before fits", a.Spec.CDROM)
	}
}

func TestBusesOfASpec(t *testing.T) {
	for wantText, change := range map[string]func(*Spec){
		"a disk is on virtio, sata or nvme": func(s *Spec) { s.Disks = []DiskSpec{{SizeBytes: 1 << 20, Bus: "ide"}} },
		"on virtio or sata":                 func(s *Spec) { s.CDROM = CDROM{Drive: true, Bus: "ide"} },
		"and no drive":                      func(s *Spec) { s.CDROM.Bus = BusSATA },
		"needs the bus sata":                func(s *Spec) { s.CDROM = CDROM{Drive: true, Second: Disc{Medium: "/srv/b.iso"}} },
		"medium: ":                          func(s *Spec) { s.CDROM = CDROM{Drive: true, Bus: BusSATA, Second: Disc{Medium: "/srv/b\x00.iso"}} },
	} {
		s := spec()
		if change(s); s.Validate() == nil || !strings.Contains(s.Validate().Error(), wantText) {
			t.Errorf("%s: %v", wantText, s.Validate())
		}
	}
}

// A disk moves to another bus once no process has the guest's memory.
func TestDiskChangesItsBus(t *testing.T) {
	w := newWorld(t)
	w.must(toProtected...)
	set := func(buses ...Bus) Command { return Command{Kind: SetHardware, Hardware: Hardware{DiskBuses: buses}} }
	w.must(set(BusNVMe), Command{Kind: SetHardware, Hardware: Hardware{AddDisks: []DiskSpec{{SizeBytes: 1 << 20}}}})
	w.refused(set("ide"))
	w.refused(set("", BusNVMe)) // it is being plugged in
	if a := w.must(Command{Kind: Stop, By: a1}, Command{Kind: SetDesired, Desired: DesiredStopped}); a.Spec.Disks[0].Bus != BusNVMe || a.Spec.Disks[1].Bus != "" || !a.Waiting.IsZero() {
		t.Errorf("after the stop: %+v, and %+v waits", a.Spec.Disks, a.Waiting)
	}
	if a := w.must(set(BusVirtio, BusNVMe)); a.Spec.Disks[0].Bus != "" || a.Spec.Disks[1].Bus != BusNVMe {
		t.Errorf("while it is stopped: %+v", a.Spec.Disks)
	}
	w.refused(set("", "", BusNVMe))
}
