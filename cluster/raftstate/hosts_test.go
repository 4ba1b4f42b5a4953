package raftstate

import (
	"slices"
	"strings"
	"testing"
)

// A host leaves a guest only where it has nothing that would be missed: the guest, its replica, its newest disk.
func TestSetHosts(t *testing.T) {
	both := []string{"a,b", "b,c,a"}
	ways := map[string][]string{ // to the lists of hosts that are taken, of those below
		"created":       {"a,b", "b,c,a", "a", "a,c", "b", "b,c", "c"},
		"solo":          append([]string{"a", "a,c"}, both...),
		"protected":     both,
		"primary-gone":  both,
		"replica-gone":  both,
		"both-gone":     both,
		"solo-gone":     append([]string{"a", "a,c"}, both...),
		"promoted":      both, // b's disk is the newer one only once b has reported that
		"promoted-mark": append([]string{"b", "b,c"}, both...),
		"switched":      both,
		"switched-mark": both,
		"stopped":       append([]string{"a", "a,c"}, both...),
		"surrendered":   both,
		"promoted-gone": both,
		// Nothing came of b's term as primary.
		"promoted-blank": both,
	}
	for name, way := range states {
		for _, hosts := range ways["created"] {
			w := newWorld(t)
			before := w.must(way...)
			v := w.try(Command{Kind: SetHosts, Hosts: strings.Split(hosts, ",")})
			if want := slices.Contains(ways[name], hosts); v.Applied != want {
				t.Errorf("%s: hosts %s: applied %v, want %v (%s)", name, hosts, v.Applied, want, v.Reason)
			}
			checkTerm(t, name+": hosts "+hosts, SetHosts, before, w.now(), v)
			if got := strings.Join(w.now().Spec.Hosts, ","); v.Applied != (got == hosts) && hosts != "a,b" {
				t.Errorf("%s: hosts %s: the guest has %s", name, hosts, got)
			}
		}
	}
}

func TestSetHostsOfGuestsThatNeverWrote(t *testing.T) {
	w := newWorld(t)
	w.must(toCreated...)
	if a := w.must(Command{Kind: SetHosts, Hosts: []string{"c", "a"}}); a.CurrentDisk.Host != "c" {
		t.Errorf("the first of its hosts starts it: %+v", a.CurrentDisk)
	}
	w.must(Command{Kind: Start, By: ProcessID{"c", 1}}, Command{Kind: Stop, By: ProcessID{"c", 1}})

	w = newWorld(t) // one without disks
	bare := spec()
	bare.Disks = nil
	w.must(Command{Kind: Create, Spec: bare}, Command{Kind: Start, By: a1}, Command{Kind: Protect, By: a1, Other: b1}, Command{Kind: Promote, By: b1, Epoch: 1})
	if a := w.must(Command{Kind: SetHosts, Hosts: []string{"c", "b"}}); a.CurrentDisk.Host != "b" {
		t.Errorf("it runs on b: %+v", a.CurrentDisk)
	}
	w.must(Command{Kind: Stop, By: b1})
	if a := w.must(Command{Kind: SetHosts, Hosts: []string{"c"}}); a.CurrentDisk.Host != "c" || len(a.Unproven) > 0 {
		t.Errorf("nothing is lost with b: %+v", a)
	}
	w.must(Command{Kind: Start, By: ProcessID{"c", 1}})
}

// A host that ran the guest last, and whose disk is not the current one, may leave.
func TestSetHostsWithoutTheLastPrimary(t *testing.T) {
	w := newWorld(t)
	w.must(states["promoted-blank"]...)
	w.must(Command{Kind: Stop, By: b1})
	w.must(Command{Kind: SetHosts, Hosts: []string{"a", "c"}})
	b, err := w.s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Restore(b); err != nil {
		t.Error(err)
	}
	w.must(Command{Kind: Start, By: a2, MarkerTerm: 1})
}

func TestSetHostsTwice(t *testing.T) {
	w := newWorld(t)
	w.must(toSolo...)
	first := Command{Kind: SetHosts, Hosts: []string{"a", "c"}, ID: "1"}
	w.must(first, first, Command{Kind: SetHosts, Hosts: []string{"a", "b"}})
	w.refused(first) // late, and superseded
	for _, hosts := range [][]string{nil, {"a", "a"}, {"a", "../b"}} {
		w.refused(Command{Kind: SetHosts, Hosts: hosts})
	}
}
