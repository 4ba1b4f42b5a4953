package raftstate

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func waits(a Assignment) string {
	return strings.Join(a.PendingChanges(func(bytes uint64) string { return fmt.Sprint(bytes>>20, "M") }), "; ")
}

func TestWhatWaits(t *testing.T) {
	w := newWorld(t)
	was := w.must(toProtected...)
	disk, nic := []DiskSpec{{SizeBytes: 8 << 20}}, []NetSpec{{MAC: "02:00:00:00:00:09", Bridge: "lan"}}
	for _, step := range []struct {
		h    Hardware
		want string
	}{
		{Hardware{MemoryBytes: 128 << 20, CPUs: 1}, "memory 128M instead of 64M"},
		{Hardware{CPUs: 2, AddDisks: disk}, "memory 128M instead of 64M; vCPUs 2 instead of 1; a new disk 1 of 8M"},
		{Hardware{MemoryBytes: 64 << 20, RemoveDisks: []int{1}}, "vCPUs 2 instead of 1"},
		{Hardware{TakeBack: true, AddCards: nic}, "a new NIC 0 on lan"},
		{Hardware{RemoveDisks: []int{0}, AddDisks: disk}, "disk 0 is removed; a new disk 0 of 8M; a new NIC 0 on lan"},
		{Hardware{TakeBack: true}, ""},
		{Hardware{DiskBuses: []Bus{BusNVMe}}, "disk 0 on the bus nvme"},
		{Hardware{DiskBuses: []Bus{BusVirtio}}, ""},
		{Hardware{Clock: ClockLocal, Identity: &Identity{Serial: "new"}}, "clock localtime; another identity"},
	} {
		set := Command{Kind: SetHardware, Hardware: step.h, ID: fmt.Sprint(step.h)}
		if a := w.must(set, set); waits(a) != step.want || !reflect.DeepEqual(a.Spec, was.Spec) {
			t.Fatalf("after %+v waits %q, want %q, and the guest has %+v", step.h, waits(a), step.want, a.Spec)
		}
	}
	w.refused(Command{Kind: SetHardware, Hardware: Hardware{RemoveDisks: []int{1}}})
}

// It waits as long as anybody may have the guest's memory.
func TestUntilWhenItWaits(t *testing.T) {
	suspend := Command{Kind: Stop, By: a1, Suspend: true}
	for name, c := range map[string]struct {
		way []Command
		has bool
	}{
		"a stop":             {[]Command{{Kind: Stop, By: a1}}, true},
		"a stop and a start": {[]Command{{Kind: Stop, By: a1, Desired: DesiredRunning}}, true},
		"a failover":         {[]Command{{Kind: Promote, By: b1, Epoch: 9}}, false},
		"a switchover":       {[]Command{{Kind: Switchover, By: a1, Epoch: 9}}, false},
		"a boot after a crash, in a process that has the old machine": {[]Command{{Kind: Disclaim, By: a1}, {Kind: Disclaim, By: b1}, {Kind: Start, By: a2, MarkerTerm: 1}}, false},
		"a suspension":       {[]Command{suspend}, false},
		"a resume":           {[]Command{suspend, {Kind: Saved, By: b1}, {Kind: Resume}, {Kind: Start, By: b2, Resume: true}}, false},
		"a discarded memory": {[]Command{suspend, {Kind: Discard}}, true},
		"a lost memory":      {[]Command{suspend, {Kind: ImageLost, By: a1}, {Kind: ImageLost, By: b1}}, true},
	} {
		w := newWorld(t)
		w.must(toProtected...)
		w.must(Command{Kind: SetHardware, Hardware: Hardware{CPUs: 2, AddDisks: []DiskSpec{{SizeBytes: 1 << 20}}}})
		a := w.must(c.way...)
		if (a.Spec.CPUs == 2) != c.has || a.Waiting.IsZero() != c.has || c.has && a.Spec.Disks[1].Since != a.Term {
			t.Errorf("after %s: %+v", name, a)
		}
	}
}

// Changes that have waited make the same guest as if they had been made one by one after its stop.
func TestWaitingChangesAddUp(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		runs, stopped := newWorld(t), newWorld(t)
		stop := Command{Kind: Stop, By: a1}
		runs.must(toSolo...)
		stopped.must(append(slices.Clone(toSolo), stop)...)
		for i := range rapid.IntRange(1, 8).Draw(rt, "changes") {
			numbers := rapid.SliceOfN(rapid.IntRange(0, 2), 0, 2)
			h := Hardware{
				MemoryBytes: rapid.SampledFrom([]uint64{0, 64 << 20, 1 << 30}).Draw(rt, "memory"), CPUs: rapid.IntRange(0, 2).Draw(rt, "cpus"),
				RemoveDisks: numbers.Draw(rt, "disks"), RemoveCards: numbers.Draw(rt, "cards"),
				AddDisks: slices.Repeat([]DiskSpec{{SizeBytes: uint64(2+i) << 20}}, rapid.IntRange(0, 2).Draw(rt, "new disks")),
				AddCards: slices.Repeat([]NetSpec{{Bridge: fmt.Sprint("br", i)}}, rapid.IntRange(0, 2).Draw(rt, "new NICs")),
			}
			set := Command{Kind: SetHardware, Hardware: h}
			if waits, holds := runs.try(set), stopped.try(set); waits.Applied != holds.Applied {
				rt.Fatalf("%+v: %q while it runs, and %q after its stop", h, waits.Reason, holds.Reason)
			}
			runs.s = roundTrip(rt, runs.s)
		}
		got, want := runs.must(stop).Spec, stopped.now().Spec
		for _, s := range []Spec{got, want} { // the slots may differ: those of the devices that ran were not free
			if err := s.checkPlaces(); err != nil {
				rt.Fatal(err)
			}
			for i := range s.Disks {
				s.Disks[i].Slot = min(s.Disks[i].Slot, 1)
			}
			for i := range s.Nets {
				s.Nets[i].Slot = min(s.Nets[i].Slot, 1)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			rt.Fatalf("%+v, want %+v", got, want)
		}
	})
}

// A restore ends a suspension, so that its memory never runs with the restored disks. The guest gets what waits then,
// which must not be other disks.
func TestARestoreOfASuspendedGuest(t *testing.T) {
	w := newWorld(t)
	w.must(toProtected...)
	a := w.must(Command{Kind: Stop, By: a1, Suspend: true}, Command{Kind: Saved, By: b1}, Command{Kind: SetHardware, Hardware: Hardware{RemoveDisks: []int{0}}})
	restore := Command{Kind: RestoreDisks, Restoration: &Restoration{Host: "a", DiskBytes: a.Spec.DiskBytes(), Created: a.Created}, Desired: DesiredRunning}
	if why := w.refused(restore); !strings.Contains(why, "other disks wait") {
		t.Error(why)
	}
	if a = w.must(Command{Kind: SetHardware, Hardware: Hardware{TakeBack: true, CPUs: 2}}, restore); a.Suspended.Active() || a.Spec.CPUs != 2 {
		t.Errorf("%+v", a)
	}
	w.refused(Command{Kind: Start, By: b2, Resume: true})
}
