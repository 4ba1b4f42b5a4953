package raftstate

import "testing"

var stopA, stopB = ProcessID{"a", 1}, ProcessID{"b", 1}

// stopRig is a guest that is protected in term 2, so that a Stop has term 3.
type stopRig struct {
	t *testing.T
	s *State
}

func newStopRig(t *testing.T) *stopRig {
	r := &stopRig{t, NewState()}
	spec := Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1, Disks: []DiskSpec{{SizeBytes: 1 << 20}}}
	r.must(Command{Kind: Create, Spec: &spec, Desired: DesiredRunning}, Command{Kind: Start, By: stopA}, Command{Kind: Mark, By: stopA},
		Command{Kind: Protect, By: stopA, Other: stopB, Epoch: 1})
	return r
}

// try applies a command in the current term, and passes the state through a snapshot.
func (r *stopRig) try(c Command) Verdict {
	r.t.Helper()
	a, _ := r.s.Guest("g")
	c.Guest, c.Term = "g", a.Term
	v := r.s.Apply(c, r.s.Index()+1)
	b, err := r.s.Snapshot()
	if err == nil {
		r.s, err = Restore(b)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return v
}

func (r *stopRig) must(cmds ...Command) (a Assignment) {
	r.t.Helper()
	for _, c := range cmds {
		v := r.try(c)
		if a = v.Assignment; !v.Applied {
			r.t.Fatalf("%s: %s", c.Kind, v.Reason)
		}
	}
	return a
}

func TestSecondDiskAfterCleanStop(t *testing.T) {
	clean, synced := Command{Kind: Stop, By: stopA, FinalEpoch: 9}, Command{Kind: DiskSynced, By: stopB, MarkerTerm: 3}
	add := Command{Kind: SetHardware, Hardware: Hardware{AddDisks: []DiskSpec{{SizeBytes: 1 << 20}}}}
	startB := Command{Kind: Start, By: ProcessID{"b", 2}, MarkerTerm: 3}
	for name, c := range map[string]struct {
		cmds   []Command
		starts bool
	}{
		"clean":                  {[]Command{clean}, true},
		"more vCPUs":             {[]Command{clean, synced, {Kind: SetHardware, Hardware: Hardware{CPUs: 2}}}, true},
		"first disk lost":        {[]Command{clean, synced, {Kind: DiskChanged, By: stopA, NoMarker: true}}, true},
		"forced":                 {[]Command{{Kind: Stop, By: stopA}}, false},
		"replica gone":           {[]Command{{Kind: Disclaim, By: stopB}, clean}, false},
		"first disk modified":    {[]Command{clean, synced, {Kind: DiskChanged, By: stopA}}, false},
		"second disk lost":       {[]Command{clean, synced, {Kind: DiskChanged, By: stopB, NoMarker: true}}, false},
		"disk added":             {[]Command{clean, synced, add}, false},
		"disk added by the stop": {[]Command{add, clean}, false},
		"resized":                {[]Command{clean, synced, {Kind: SetHardware, Hardware: Hardware{DiskBytes: []uint64{2 << 20}}}}, false},
		"host left and returned": {[]Command{clean, synced, {Kind: SetHosts, Hosts: []string{"a"}}, {Kind: SetHosts, Hosts: []string{"a", "b"}}}, false},
		"restored":               {[]Command{clean, synced, {Kind: RestoreDisks, ID: "r", Restoration: &Restoration{Host: "a", DiskBytes: []uint64{1 << 20}, Created: 1}}}, false},
		"ran solo since":         {[]Command{clean, synced, {Kind: Start, By: ProcessID{"a", 2}, MarkerTerm: 3}, {Kind: Stop, By: ProcessID{"a", 2}, FinalEpoch: 9}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStopRig(t)
			r.must(c.cmds...)
			r.try(synced) // a late report revives nothing
			if v := r.try(startB); v.Applied != c.starts {
				t.Errorf("start on b: %+v", v)
			}
		})
	}
	r := newStopRig(t)
	if r.must(clean); r.try(startB).Applied {
		t.Fatal("b starts before its disks are reported durable")
	}
	if r.must(synced); r.try(Command{Kind: Start, By: startB.By}).Applied {
		t.Fatal("b starts without the marker")
	}
	if r.must(startB, Command{Kind: Stop, By: startB.By}); r.try(Command{Kind: Start, By: ProcessID{"a", 2}, MarkerTerm: 3}).Applied {
		t.Fatal("a starts after the guest ran on b")
	}
}

func TestFirstDiskReturnsAfterCleanStop(t *testing.T) {
	r, startA := newStopRig(t), Command{Kind: Start, By: ProcessID{"a", 2}, MarkerTerm: 3}
	r.must(Command{Kind: Stop, By: stopA, FinalEpoch: 9}, Command{Kind: DiskSynced, By: stopB, MarkerTerm: 3})
	lost := Command{Kind: DiskChanged, By: ProcessID{Host: "a"}, NoMarker: true}
	a := r.must(lost, lost)
	if r.try(startA).Applied {
		t.Fatal("a starts while its disks are reported lost")
	}
	r.must(Command{Kind: DiskSynced, By: a.CleanStop.Replica, MarkerTerm: 3}, startA)
}

func TestHaltPolicy(t *testing.T) {
	restart, stopCommand := Command{Kind: SetPoweroff, OnPoweroff: PoweroffRestart}, Command{Kind: SetDesired, Desired: DesiredStopped}
	off := Command{Kind: Stop, By: stopA, Halt: HaltPoweroff}
	for name, c := range map[string]struct {
		cmds    []Command
		halted  Halt
		desired Desired
	}{
		"default":   {[]Command{off}, HaltPoweroff, DesiredStopped},
		"confirmed": {[]Command{off, stopCommand}, "", DesiredStopped},
		"restart":   {[]Command{restart, off}, HaltPoweroff, DesiredRunning},
		"restarted": {[]Command{restart, off, {Kind: Start, By: ProcessID{"a", 2}, MarkerTerm: 1}}, "", DesiredRunning},
		"ordered":   {[]Command{restart, stopCommand, off}, "", DesiredStopped},
		"crash":     {[]Command{restart, {Kind: Stop, By: stopA, Halt: HaltCrash}}, HaltCrash, DesiredStopped},
	} {
		if a := newStopRig(t).must(c.cmds...); a.Halted != c.halted || a.Desired != c.desired {
			t.Errorf("%s: halted %q, desired %s", name, a.Halted, a.Desired)
		}
	}
}
