package raftstate

import (
	"slices"
	"strings"
	"testing"
)

func TestSetHardware(t *testing.T) {
	w := newWorld(t)
	s := spec()
	s.Disks = []DiskSpec{{SizeBytes: 1 << 20}, {SizeBytes: 1 << 20, ReadOnly: true}}
	w.must(Command{Kind: Create, Spec: s, Desired: DesiredStopped})
	more := func(h Hardware) Command { return Command{Kind: SetHardware, Hardware: h} }
	a := w.must(more(Hardware{MemoryBytes: 128 << 20, CPUs: 4}), more(Hardware{DiskBytes: []uint64{2 << 20}}), more(Hardware{DiskBytes: []uint64{5 << 20, 0}}))
	if a.Spec.MemoryBytes != 128<<20 || a.Spec.CPUs != 4 || a.Spec.Disks[0].SizeBytes != 5<<20 || a.Spec.Disks[1].SizeBytes != 1<<20 {
		t.Errorf("%+v", a.Spec)
	}
	if !slices.Equal(a.Spec.Disks[0].Grown, []uint64{1 << 20, 2 << 20}) {
		t.Errorf("the disk had the sizes %v", a.Spec.Disks[0].Grown)
	}
	for want, h := range map[string]Hardware{
		"would be lost": {DiskBytes: []uint64{4 << 20}},
		"read-only":     {DiskBytes: []uint64{0, 2 << 20}},
		"no disk 2":     {DiskBytes: []uint64{0, 0, 2 << 20}},
	} {
		if why := w.refused(more(h)); !strings.Contains(why, want) {
			t.Errorf("%+v: %s", h, why)
		}
	}
	once := more(Hardware{CPUs: 2})
	once.ID = "once"
	w.must(once, once, more(Hardware{CPUs: 3}))
	if why := w.refused(once); !strings.Contains(why, "superseded") {
		t.Errorf("the same command after another one: %s", why)
	}

	w.must(Command{Kind: SetDesired, Desired: DesiredRunning})
	if why := w.refused(more(Hardware{CPUs: 1})); !strings.Contains(why, "about to start") {
		t.Error(why)
	}
	w.must(Command{Kind: Start, By: a1})
	if a := w.must(more(Hardware{CPUs: 1, DiskBytes: []uint64{6 << 20}})); a.Spec.CPUs != 3 || a.Waiting.CPUs != 1 || a.Spec.Disks[0].SizeBytes != 6<<20 {
		t.Errorf("the disk of a running guest grows at once, and its vCPUs wait: %+v", a)
	}
	a = w.must(more(Hardware{MemoryBytes: 128 << 20, CPUs: 3, DiskBytes: []uint64{7 << 20}}))
	if a.Spec.Disks[0].SizeBytes != 7<<20 || a.Mode != Solo {
		t.Errorf("a disk of a running guest whose memory and vCPUs stay: %+v", a)
	}
}

// What is added comes last, and only the last can go: the others keep their numbers, by which guests name them.
func TestDevicesComeAndGo(t *testing.T) {
	w := newWorld(t)
	w.must(Command{Kind: Create, Spec: spec(), Desired: DesiredStopped})
	change := func(h Hardware) Command { return Command{Kind: SetHardware, Hardware: h} }
	a := w.must(Command{Kind: SetDesired, Desired: DesiredRunning}, Command{Kind: Start, By: a1})
	disks, nets, term := len(a.Spec.Disks), len(a.Spec.Nets), a.Term
	nic := NetSpec{MAC: "02:00:00:00:00:09", Bridge: "lan"}
	more := Hardware{AddDisks: []DiskSpec{{SizeBytes: 1 << 20, Since: 99, Grown: []uint64{1}}}, AddCards: []NetSpec{nic}}
	if a = w.must(change(more)); len(a.Spec.Disks) != disks || len(a.Spec.Nets) != nets {
		t.Errorf("a guest that runs has got devices: %+v", a.Spec)
	}
	a = w.must(Command{Kind: SetDesired, Desired: DesiredStopped}, Command{Kind: Stop, By: a1})
	if len(a.Spec.Disks) != disks+1 || len(a.Spec.Nets) != nets+1 || a.Spec.Disks[disks].Since <= term || a.Spec.Disks[disks].Grown != nil {
		t.Errorf("%+v", a.Spec)
	}
	if why := w.refused(change(Hardware{RemoveDisks: []int{disks - 1}})); !strings.Contains(why, "the last one is") {
		t.Error(why)
	}

	w.must(Command{Kind: SetDesired, Desired: DesiredRunning}, Command{Kind: Start, By: a2})
	a = w.must(change(Hardware{Cards: []NICConnectionChange{{Card: nets, Bridge: "dmz"}, {Card: nets, Cable: Pulled}}}))
	if n := a.Spec.Nets[nets]; n.Bridge != "dmz" || !n.Pulled || len(a.Spec.Connected()) != nets {
		t.Errorf("the NIC of a running guest: %+v", n)
	}
	for want, h := range map[string]Hardware{
		"no card 7": {Cards: []NICConnectionChange{{Card: 7}}}, `not "cut"`: {Cards: []NICConnectionChange{{Cable: "cut"}}},
	} {
		if why := w.refused(change(h)); !strings.Contains(why, want) {
			t.Errorf("%+v: %s", h, why)
		}
	}
	w.must(Command{Kind: SetDesired, Desired: DesiredStopped}, Command{Kind: Stop, By: a2})
	a = w.must(change(Hardware{RemoveDisks: []int{disks}, RemoveCards: []int{nets}, Clock: ClockLocal, Identity: &Identity{Serial: "new"}}))
	if len(a.Spec.Disks) != disks || len(a.Spec.Nets) != nets || a.Spec.Clock != ClockLocal || a.Spec.Identity.Serial != "new" {
		t.Errorf("%+v", a.Spec)
	}
}

// A guest without disks that has run leaves no markers. Its first disk is not taken for one that was lost.
func TestFirstDisk(t *testing.T) {
	w := newWorld(t)
	s := spec()
	s.Disks = nil
	w.must(Command{Kind: Create, Spec: s, Desired: DesiredStopped}, Command{Kind: Start, By: a1}, Command{Kind: Mark, By: a1}, Command{Kind: Stop, By: a1})
	w.must(Command{Kind: SetHardware, Hardware: Hardware{AddDisks: []DiskSpec{{SizeBytes: 1 << 20}}}})
	w.must(Command{Kind: Start, By: a2})
}

// A disk does not grow for ever: each of its sizes is remembered.
func TestDisksGrowSoOften(t *testing.T) {
	w := newWorld(t)
	w.must(Command{Kind: Create, Spec: spec(), Desired: DesiredStopped})
	for i := range maxGrowths {
		w.must(Command{Kind: SetHardware, Hardware: Hardware{DiskBytes: []uint64{uint64(i+2) << 20}}})
	}
	w.refused(Command{Kind: SetHardware, Hardware: Hardware{DiskBytes: []uint64{1 << 40}}})
}
