package raftstate

import (
	"strings"
	"testing"
)

// Whether a guest may send control frames to switches can be changed while it runs, for all its NICs. That changes
// neither the term nor earlier copies of the guest's assignment.
func TestSetSwitchControl(t *testing.T) {
	w := newWorld(t)
	s := spec()
	s.Nets = []NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}, {MAC: "02:00:00:00:00:02", Bridge: "dmz", SwitchControl: true}}
	before := w.must(Command{Kind: Create, Spec: s}, Command{Kind: Start, By: a1})
	on := Command{Kind: SetSwitch, ID: "on", SwitchControl: true}
	if a := w.must(on); !a.Spec.Nets[0].SwitchControl || !a.Spec.Nets[1].SwitchControl || a.Term != before.Term {
		t.Errorf("%+v", a)
	}
	if before.Spec.Nets[0].SwitchControl {
		t.Error("an earlier assignment has changed")
	}
	if a := w.must(Command{Kind: SetSwitch}); a.Spec.Nets[0].SwitchControl || a.Spec.Nets[1].SwitchControl {
		t.Errorf("%+v", a.Spec.Nets)
	}
	if why := w.refused(on); !strings.Contains(why, "superseded") {
		t.Errorf("a late copy of the first command: %s", why)
	}
	w = newWorld(t)
	w.must(Command{Kind: Create, Spec: spec()})
	if why := w.refused(on); !strings.Contains(why, "no network card") {
		t.Error(why)
	}
}
