package raftstate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var (
	oneDisk = Hardware{AddDisks: []DiskSpec{{SizeBytes: 8 << 20}}}
	oneNIC  = Hardware{AddCards: []NetSpec{{MAC: "02:00:00:00:00:09", Bridge: "lan"}}}
)

func (w *world) set(h Hardware) Assignment { return w.must(Command{Kind: SetHardware, Hardware: h}) }

// ready is a process's report on the first step.
func (w *world) ready(by ProcessID) Command {
	return Command{Kind: Plug, By: by, Ready: w.now().Steps()[0].Ready}
}

func (w *world) plugIn(h Hardware) Assignment {
	for w.set(h); len(w.now().Steps()) > 0; {
		for _, p := range w.now().ProcessIDs() {
			w.must(w.ready(p))
		}
	}
	return w.now()
}

func slots(s Spec) (text string) {
	for _, d := range s.Placed() {
		text += fmt.Sprintf("%v in %d; ", d, d.Place().Slot)
	}
	return text
}

func TestADeviceComesWhenBothAreReady(t *testing.T) {
	w := newWorld(t)
	was := w.must(toProtected...)
	w.set(oneDisk)
	w.refused(w.ready(b1)) // before the primary
	w.refused(w.ready(b2))
	first := w.ready(a1)
	if a := w.must(first, first); len(a.Spec.Disks) != 1 || !a.Steps()[0].Begun {
		t.Fatalf("the primary alone is ready: %+v", a)
	}
	last := w.ready(b1)
	a := w.must(last)
	if len(a.Spec.Disks) != 2 || a.Spec.Disks[1].Plug == 0 || !a.Waiting.IsZero() || a.Term != was.Term || a.Mode != Protected {
		t.Fatalf("both are ready: %+v", a)
	}
	w.set(oneDisk)
	w.refused(first) // late reports about the previous disk
	w.refused(last)
}

// After a change of roles, each of the guest's processes has to report for itself that it is ready.
func TestWhatWasReportedEndsWithItsTerm(t *testing.T) {
	for name, c := range map[string]Command{
		"a failover":    {Kind: Promote, By: b1, Epoch: 9},
		"a switchover":  {Kind: Switchover, By: a1, Epoch: 9},
		"going solo":    {Kind: GoSolo, By: a1},
		"a new command": {Kind: SetHardware, Hardware: oneNIC},
	} {
		w := newWorld(t)
		w.must(toProtected...)
		w.set(oneDisk)
		w.must(w.ready(a1))
		if a := w.must(c); len(a.Spec.Disks) != 1 || a.Steps()[0].Begun {
			t.Errorf("after %s: %+v", name, a)
		}
		if a := w.plugIn(Hardware{CPUs: 1}); len(a.Spec.Disks) != 2 {
			t.Errorf("after %s it does not come: %+v", name, a)
		}
	}
}

func TestSlotsStay(t *testing.T) {
	w := newWorld(t)
	w.must(toProtected...)
	for _, step := range []struct {
		h    Hardware
		want string
	}{
		{oneNIC, "network card 0 in 7; "},
		{oneDisk, "disk 1 in 8; network card 0 in 7; "},
		{Hardware{RemoveCards: []int{0}}, "disk 1 in 8; "},
		{oneDisk, "disk 1 in 8; disk 2 in 9; "}, // in slot 7 the guest would find it before disk 1
		{Hardware{RemoveDisks: []int{2}, AddDisks: []DiskSpec{{SizeBytes: 1 << 20, Place: Place{Slot: 3}}}}, "disk 1 in 8; disk 2 in 10; "},
	} {
		if a := w.plugIn(step.h); slots(a.Spec) != step.want || a.Spec.checkPlaces() != nil {
			t.Fatalf("after %+v: %s, want %s (%v)", step.h, slots(a.Spec), step.want, a.Spec.checkPlaces())
		}
	}
	w.set(oneNIC)
	a := w.must(Command{Kind: Stop, By: a1})
	if want := "disk 1 in 8; disk 2 in 10; network card 0 in 7; "; slots(a.Spec) != want || a.Spec.Nets[0].Plug != 0 || a.Spec.Disks[1].Plug == 0 {
		t.Errorf("after a stop: %+v", a.Spec)
	}
	w.set(Hardware{AddDisks: slices.Repeat(oneDisk.AddDisks, 13)})
	if why := w.refused(Command{Kind: SetHardware, Hardware: Hardware{AddCards: slices.Repeat(oneNIC.AddCards, 9)}}); !strings.Contains(why, "no free PCI slot") {
		t.Error(why)
	}
}

func TestWhatNeedsAStop(t *testing.T) {
	size := func(uint64) string { return "some" }
	for want, h := range map[string]Hardware{
		"disk 0 is one with which the guest was created": {RemoveDisks: []int{0}, AddDisks: oneDisk.AddDisks},
		"disk 1 is read-only":                            {AddDisks: []DiskSpec{{SizeBytes: 1 << 20, ReadOnly: true}}},
	} {
		w := newWorld(t)
		w.must(toProtected...)
		h.AddCards, h.CPUs = oneNIC.AddCards, 2
		a := w.set(h)
		if why := a.HotplugBlockers(); len(why) != 1 || !strings.HasPrefix(why[0], want) || len(a.Steps()) != 1 || fmt.Sprint(a.PendingHotplugs(size)) != "[a new NIC 0 on lan]" {
			t.Errorf("%q, with the steps %q", why, a.PendingHotplugs(size))
		}
	}
	diskless := Assignment{Mode: Solo, Waiting: Hardware{AddDisks: []DiskSpec{{Place: Place{Slot: 6}}}}}
	if len(diskless.Steps()) != 0 {
		t.Error("a guest without a journal gets a disk")
	}
}

func TestPlacesAreChecked(t *testing.T) {
	for _, in := range [][]int{{0, 6}, {31}, {8, 8}, {9, 8}, {8, 0}, {-1}} {
		var s Spec
		for _, slot := range in {
			s.Disks = append(s.Disks, DiskSpec{Place: Place{Slot: slot}})
		}
		if s.checkPlaces() == nil {
			t.Errorf("disks in the slots %v", in)
		}
	}
}

func TestTheFirmwareKeepsItsIndex(t *testing.T) {
	s := Spec{Firmware: FirmwareUEFI, Disks: []DiskSpec{{SizeBytes: 1}, {SizeBytes: 2, Place: Place{Slot: 7}}}}
	if got := s.DiskBytes(); !slices.Equal(got, []uint64{1, FirmwareBytes, 2}) {
		t.Fatal(got)
	}
	for n := range s.Disks {
		if back, own := s.DiskNumber(s.DiskIndex(n)); back != n || !own || s.AllDisks()[s.DiskIndex(n)].SizeBytes != s.Disks[n].SizeBytes {
			t.Errorf("disk %d has the index %d", n, s.DiskIndex(n))
		}
	}
	if _, own := s.DiskNumber(s.FirmwareIndex()); own {
		t.Error("the firmware's disk is the guest's own")
	}
}
