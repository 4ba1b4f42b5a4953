package raftstate

import "testing"

func TestReboot(t *testing.T) {
	a, b := ProcessID{Host: "a", Incarnation: 1}, ProcessID{Host: "b", Incarnation: 2}
	reboot := Command{Kind: SetDesired, Desired: DesiredRunning, Reboot: true}
	off, promote := Command{Kind: Stop, By: a, Halt: HaltPoweroff}, Command{Kind: Promote, By: b, Epoch: 9}
	for name, c := range map[string]struct {
		mirrored bool
		pending  Hardware
		then     []Command
		desired  Desired
		reboots  bool
	}{
		"the guest shuts down":       {then: []Command{off}, desired: DesiredRunning},
		"a stop cancels it":          {then: []Command{{Kind: SetDesired, Desired: DesiredStopped}, off}, desired: DesiredStopped},
		"a start does not":           {then: []Command{{Kind: SetDesired, Desired: DesiredRunning}}, desired: DesiredRunning, reboots: true},
		"it survives a failover":     {then: []Command{promote}, desired: DesiredRunning, reboots: true},
		"a mirror boots only once":   {mirrored: true, then: []Command{promote}, desired: DesiredRunning},
		"unless changes are pending": {mirrored: true, pending: Hardware{CPUs: 2}, then: []Command{promote}, desired: DesiredRunning, reboots: true},
	} {
		got := Assignment{Guest: "g", Term: 2, PrimaryTerm: 1, Mode: Protected, Mirrored: c.mirrored, Primary: a, Replica: b, Desired: DesiredRunning,
			Spec: Spec{Hosts: []string{"a", "b"}}, CurrentDisk: DiskCopy{Host: "a", Term: 1}, Waiting: c.pending}
		s := &State{guests: map[string]*guestRecord{"g": {Assignment: got}}}
		for i, cmd := range append([]Command{reboot}, c.then...) {
			cmd.ID, cmd.Guest, cmd.Term = string(rune('a'+i)), "g", got.Term
			v := s.Apply(cmd, uint64(i+1))
			if got = v.Assignment; !v.Applied {
				t.Fatalf("%s: %s: %s", name, cmd.Kind, v.Reason)
			}
		}
		if got.Desired != c.desired || got.Reboot != c.reboots || got.Halted != "" {
			t.Errorf("%s: desired %s, reboot %v, halted %q", name, got.Desired, got.Reboot, got.Halted)
		}
	}
}
