package raftstate

import (
	"slices"
	"testing"
)

func threeNICs(mode Mode) Assignment {
	return Assignment{Mode: mode, Desired: DesiredStopped, Created: 7, Spec: Spec{
		Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 1 << 30, CPUs: 1, Disks: []DiskSpec{{SizeBytes: 1 << 30, Serial: "s", Bus: BusNVMe}},
		Nets: []NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan", VLAN: 20}, {MAC: "02:00:00:00:00:02", Bridge: "lan", VLAN: 30, MTU: 9000}, {MAC: "02:00:00:00:00:03", Bridge: "dmz"}},
	}}
}

func edit(t *testing.T, a *Assignment, h Hardware) {
	t.Helper()
	if refused := setHardware(a, Command{Hardware: a.SplitRemovals(h), Revision: a.HardwareRevision()}); refused != "" {
		t.Fatal(refused)
	}
}

func TestRemovingTheFirstNIC(t *testing.T) {
	nets := threeNICs(Solo).Spec.Nets
	a := threeNICs(Stopped)
	if edit(t, &a, Hardware{RemoveCards: []int{2, 0}}); !slices.Equal(a.Spec.Nets, nets[1:2]) {
		t.Errorf("stopped: %+v", a.Spec.Nets)
	}
	a = threeNICs(Solo)
	if edit(t, &a, Hardware{RemoveCards: []int{0}}); !slices.Equal(a.AfterHotplug().Spec.Nets, nets) || !slices.Equal(a.Next().Nets, nets[1:]) {
		t.Fatalf("running: %+v", a)
	}
	// Until the stop, the numbers stay and hot plug works.
	edit(t, &a, Hardware{Cards: []NICConnectionChange{{Card: 1, VLAN: new(99)}}, NICs: []NICChange{{Card: 2, Model: NICE1000}}, AddCards: []NetSpec{{MAC: "02:00:00:00:00:04", Bridge: "x"}}})
	if a = a.AfterHotplug(); len(a.Spec.Nets) != 4 {
		t.Fatalf("hot plug: %+v", a)
	}
	a.Mode, nets[1].VLAN, nets[2].Model = Stopped, 99, NICE1000
	if a.applyPending(); len(a.Spec.Nets) != 3 || !slices.Equal(a.Spec.Nets[:2], nets[1:]) || !a.Waiting.IsZero() || a.Spec.Validate() != nil {
		t.Errorf("after the stop: %+v", a)
	}
}

func TestANewNICDoesNotInheritARemoval(t *testing.T) {
	a := threeNICs(Solo)
	edit(t, &a, Hardware{RemoveCards: []int{1}})
	edit(t, &a, Hardware{RemoveCards: []int{1, 2}, AddCards: []NetSpec{{MAC: "02:00:00:00:00:04", Bridge: "x"}}})
	if next := a.Next().Nets; len(next) != 2 || next[1].Bridge != "x" {
		t.Errorf("%+v", next)
	}
	for _, n := range []int{-1, 2} {
		if _, refused := a.With(Hardware{DropCards: []int{n}}); refused == "" {
			t.Errorf("NIC %d was removed", n)
		}
	}
}

func TestHardwareRevision(t *testing.T) {
	seen := threeNICs(Solo).HardwareRevision()
	if seen != "41d7726a188fbe07" {
		t.Errorf("the revision is now %s, so members of different versions would disagree", seen)
	}
	for _, h := range []Hardware{{CPUs: 2}, {Cards: []NICConnectionChange{{VLAN: new(99)}}}, {DiskBytes: []uint64{2 << 30}}, {RemoveCards: []int{0}}, {AddDisks: []DiskSpec{{SizeBytes: 1 << 20}}}} {
		a := threeNICs(Solo)
		edit(t, &a, h)
		if _, refused := a.Preview(Command{Kind: SetHardware, Hardware: Hardware{CPUs: 3}, Revision: seen}); refused == "" {
			t.Errorf("an outdated change was applied after %+v", h)
		}
		current := a.HardwareRevision()
		if a.Term++; a.AfterHotplug().Outdated(current) {
			t.Errorf("a failover or hot plug changed the revision after %+v", h)
		}
	}
}

func TestEverySettingHasARevision(t *testing.T) {
	a := threeNICs(Solo)
	for kind := range settings {
		if a.Revision(kind) == "" && kind != SetStorage { // that only records a finished disk move
			t.Errorf("%s has no revision", kind)
		}
	}
	seen := a.Revision(SetStop)
	a.Spec.OnPanic = PanicKeep
	if _, refused := a.Preview(Command{Kind: SetStop, StopMS: 5000, Revision: seen}); refused != "" {
		t.Errorf("after a change of another setting: %s", refused)
	}
	a.Spec.StopMS = 9000
	if _, refused := a.Preview(Command{Kind: SetStop, StopMS: 5000, Revision: seen}); refused == "" {
		t.Error("an outdated change was applied")
	}
}
