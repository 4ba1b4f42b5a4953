package raftstate

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func threeDisks(mode Mode) Assignment {
	return Assignment{Mode: mode, Term: 5, Desired: DesiredStopped, CurrentDisk: DiskCopy{Host: "a", Term: 4}, Spec: Spec{
		Hosts: []string{"a"}, Firmware: FirmwareUEFI, MemoryBytes: 1 << 30, CPUs: 1, BootDisk: new(2),
		Disks: []DiskSpec{{SizeBytes: 1 << 20}, {SizeBytes: 2 << 20, Serial: "data"}, {SizeBytes: 3 << 20}},
	}}
}

var newDisk = []DiskSpec{{SizeBytes: 8 << 20}}

func TestRemovingTheFirstDisk(t *testing.T) {
	for _, mode := range []Mode{Stopped, Solo} {
		a := threeDisks(mode)
		if edit(t, &a, Hardware{RemoveDisks: []int{0}, AddDisks: newDisk}); mode == Solo {
			if a = a.AfterHotplug(); !slices.Equal(a.Spec.DiskIDs(), []DiskID{0, 1, 2, 3}) || a.MayRestore("a") == "" {
				t.Fatalf("before the stop: %+v", a)
			}
			a.Mode = Stopped
			a.applyPending()
		}
		s := a.Spec
		if !slices.Equal(s.DiskIDs(), []DiskID{1, 2, 3}) || s.BootsFrom() != 1 || s.Validate() != nil || !a.Waiting.IsZero() || a.CurrentDisk.Term != 4 {
			t.Fatalf("%s: %+v", mode, a)
		}
		for i, d := range s.AllDisks() {
			if want := []string{"data", "pollux-2", "", "pollux-3"}[i]; d.Serial != want || !slices.Equal(d.Shifted, []Term{5}) {
				t.Errorf("%s: index %d: %+v", mode, i, d)
			}
		}
	}
}

func TestRefusedDiskRemovals(t *testing.T) {
	for want, h := range map[string]Hardware{
		"no disk 3":               {DropDisks: []int{3}},
		"no disk -1":              {DropDisks: []int{-1}},
		"disk 1 is the boot disk": {DropDisks: []int{1}, BootDisk: new(1)},
	} {
		for _, mode := range []Mode{Stopped, Solo} {
			if _, refused := threeDisks(mode).With(h); !strings.Contains(refused, want) {
				t.Errorf("%s: got %q, want %q", mode, refused, want)
			}
		}
	}
}

// Members of level 5 apply RemoveDisks too, and must come to the same state.
func TestRemoveDisksAssignsNoIDs(t *testing.T) {
	a := threeDisks(Stopped)
	edit(t, &a, Hardware{RemoveDisks: []int{2}, AddDisks: newDisk})
	if s := a.Spec; s.NextDiskID != 0 || s.FirmwareShifted != nil || s.Disks[2].ID != 0 || s.Disks[2].Serial != "" {
		t.Errorf("%+v", s)
	}
}

func TestAGuestWithOnlyNewDisksNeedsNoMarker(t *testing.T) {
	a := threeDisks(Stopped)
	a.Spec.Firmware, a.Spec.Kernel, a.Spec.BootDisk = "", "k", nil
	if edit(t, &a, Hardware{DropDisks: []int{0, 1}, AddDisks: newDisk}); a.CurrentDisk.Term != 4 {
		t.Errorf("with an old disk: %+v", a.CurrentDisk)
	}
	if edit(t, &a, Hardware{DropDisks: []int{0}}); a.CurrentDisk != (DiskCopy{Host: "a"}) {
		t.Errorf("without one: %+v", a.CurrentDisk)
	}
}

// Every disk gets a size of its own, by which the test recognizes it.
func TestDisksKeepTheirIDs(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		a, size := threeDisks(Stopped), uint64(8<<20)
		a.Spec.BootDisk = nil
		owners, serials, origins := map[DiskID]uint64{}, map[DiskID]string{}, map[uint64]int{}
		for range 30 {
			for n, d := range a.Spec.Disks {
				id := a.Spec.DiskID(n)
				if _, seen := owners[id]; !seen {
					owners[id], serials[id] = d.SizeBytes, a.Spec.DiskSerial(n)
				}
				if owners[id] != d.SizeBytes || serials[id] != a.Spec.DiskSerial(n) {
					rt.Fatalf("ID %d belongs to another disk now: %+v", id, a.Spec)
				}
			}
			for i, d := range a.Spec.AllDisks() {
				if origin, seen := origins[d.SizeBytes]; seen && origin != i+len(d.Shifted) {
					rt.Fatalf("index %d was %d at first: %+v", i, origin, d)
				}
				origins[d.SizeBytes] = i + len(d.Shifted)
			}
			switch rapid.IntRange(0, 3).Draw(rt, "step") {
			case 0:
				a.Mode, a.Term = map[Mode]Mode{Stopped: Solo, Solo: Stopped}[a.Mode], a.Term+1
				if a.applyPending(); a.Mode == Stopped && !a.Waiting.IsZero() {
					rt.Fatalf("still pending after the stop: %+v", a)
				}
			case 1:
				a = a.AfterHotplug()
			default:
				h := Hardware{DropDisks: rapid.SliceOfN(rapid.IntRange(0, 3), 0, 2).Draw(rt, "drop"), TakeBack: rapid.IntRange(0, 4).Draw(rt, "back") == 0}
				if size += 1 << 20; rapid.Bool().Draw(rt, "add") {
					h.AddDisks = []DiskSpec{{SizeBytes: size}}
				}
				setHardware(&a, Command{Hardware: h})
			}
			if err := a.Spec.checkDiskIDs(); err != nil {
				rt.Fatal(err)
			}
		}
	})
}
