package reconcile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

var a1, a2, b1, b2 = raftstatetest.A1, raftstatetest.A2, raftstatetest.B1, raftstatetest.B2

var guest, solo, protected = raftstatetest.Guest, raftstatetest.Solo, raftstatetest.Protected

// text is a plan in one line.
func (p Steps) text() string {
	var s []string
	for _, c := range p.Propose {
		t := fmt.Sprintf("propose %s %s%d", c.Kind, c.By.Host, c.By.Incarnation)
		if c.NoMarker {
			t += " no-marker"
		}
		s = append(s, t)
	}
	if p.Spawn {
		s = append(s, map[bool]string{true: "spawn cold", false: "spawn"}[p.Cold])
	}
	if p.Start != nil {
		s = append(s, strings.TrimSpace(fmt.Sprintf("start %s%d marker %d %s", p.Start.By.Host, p.Start.By.Incarnation, p.Start.MarkerTerm, p.Start.AcceptLoss)))
	}
	for _, l := range []struct {
		name string
		ps   []raftstate.ProcessID
	}{{"abandon", p.Abandon}, {"stray", p.Stray}, {"primary", []raftstate.ProcessID{p.Primary}}, {"replica", []raftstate.ProcessID{p.Replica}}} {
		for _, o := range l.ps {
			if !o.IsZero() {
				s = append(s, fmt.Sprintf("%s %s%d", l.name, o.Host, o.Incarnation))
			}
		}
	}
	if p.Blocked != "" {
		s = append(s, "blocked")
	}
	return strings.Join(s, ", ")
}

func TestDecide(t *testing.T) {
	proc := func(p raftstate.ProcessID) []Process { return []Process{{ProcessID: p, Ready: true}} }
	cold := func(p raftstate.ProcessID, ready bool) []Process {
		return []Process{{ProcessID: p, Ready: ready, Cold: true}}
	}
	for _, tc := range []struct {
		name  string
		guest func(*raftstate.Assignment)
		view  View
		want  string
	}{
		{"deleted", nil, View{Host: "a", Processes: proc(a1)}, "abandon a1"},
		{"it has other hosts now", func(a *raftstate.Assignment) { solo(a); a.Spec.Hosts = []string{"a", "c"} }, View{Host: "b", Processes: proc(b1), Chosen: true}, "abandon b1"},
		{"stopped, with other hosts", func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"a", "c"} }, View{Host: "b", Disk: Disk{State: "current", Term: 3}}, ""},
		{"to be started here", func(*raftstate.Assignment) {}, View{Host: "a"}, "spawn cold"},
		{"not ready yet", func(*raftstate.Assignment) {}, View{Host: "a", Processes: cold(a1, false)}, ""},
		{"ready", func(*raftstate.Assignment) {}, View{Host: "a", Processes: cold(a1, true)}, "start a1 marker 0"},
		{"to be started elsewhere", func(*raftstate.Assignment) {}, View{Host: "b"}, "blocked"},
		{"meant to be stopped", func(a *raftstate.Assignment) { a.Desired = raftstate.DesiredStopped }, View{Host: "a", Processes: cold(a1, true)}, "abandon a1"},
		{"another process first has to go", func(*raftstate.Assignment) {}, View{Host: "a", Processes: proc(a2)}, "abandon a2"},
		{"the one that stopped is still there", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped }, View{Host: "a", Processes: proc(a1), Disk: Disk{State: "current", Term: 3}}, "stray a1"},
		{"from its own disk", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped }, View{Host: "a", Disk: Disk{State: "current", Term: 3}}, "spawn cold"},
		{"the disk was replaced", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped }, View{Host: "a"}, "blocked"},
		{"the disk is outdated", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped }, View{Host: "a", Disk: Disk{State: "outdated", Term: 3}}, "blocked"},
		{"on request", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{State: "inconsistent", Term: 1}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op", Inconsistent: true}}, "start b1 marker 1 all"},
		{"on request, outdated", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{State: "outdated", Term: 1}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op"}}, "start b1 marker 1 all"},
		{"on request, from a disk of which nothing can be read", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{ReadError: "too many open files"}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op"}}, "blocked"},
		{"on request, from the state before a resync", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{State: "inconsistent", Term: 1, Previous: 1}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op"}}, "start b1 marker 1 all"},
		{"never from that state without an operator's request", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{State: "inconsistent", Term: 1, Previous: 1}, Processes: cold(b1, true)}, "blocked"},
		{"by a request that does not know how bad it is", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Disk: Disk{State: "inconsistent", Term: 1}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op"}}, "blocked"},

		{"runs here", solo, View{Host: "a", Processes: proc(a1)}, "primary a1"},
		{"its process has ended", solo, View{Host: "a"}, "propose disclaim a1"},
		{"its process has ended, and that is known", func(a *raftstate.Assignment) { solo(a); a.Gone = []raftstate.ProcessID{a1} }, View{Host: "a", Disk: Disk{State: "current", Term: 3}}, "spawn cold"},
		{"the same, seen from the other host", func(a *raftstate.Assignment) { solo(a); a.Gone = []raftstate.ProcessID{a1} }, View{Host: "b", Processes: proc(b1), Chosen: true}, "blocked"},
		{"ended, and meant to be stopped", func(a *raftstate.Assignment) {
			solo(a)
			a.Gone = []raftstate.ProcessID{a1}
			a.Desired = raftstate.DesiredStopped
		}, View{Host: "a"}, "propose stop a1"},
		{"a replica is wanted here", solo, View{Host: "b", Chosen: true}, "spawn"},
		{"a would-be replica", solo, View{Host: "b", Chosen: true, Processes: proc(b1)}, "replica b1"},
		{"a would-be replica can't be found at this host's old address", solo, View{Host: "b", Processes: []Process{{ProcessID: b1, Ready: true, AddressChanged: true}}, Chosen: true}, "abandon b1"},
		{"a would-be replica of the version before", solo, View{Host: "b", Processes: []Process{{ProcessID: b1, Ready: true, Outdated: true}}, Chosen: true}, "abandon b1"},
		{"one of that version that protects the guest stays", protected, View{Host: "b", Processes: []Process{{ProcessID: b1, Ready: true, Outdated: true}}, Chosen: true}, "replica b1"},
		{"one that protects the guest stays", protected, View{Host: "b", Processes: []Process{{ProcessID: b1, Ready: true, AddressChanged: true}}, Chosen: true}, "replica b1"},
		{"another host is chosen", solo, View{Host: "b", Processes: proc(b1)}, "abandon b1"},

		{"a CPU that can't run it: no start", func(*raftstate.Assignment) {}, View{Host: "a", Unfit: "x", Processes: cold(a1, true)}, "abandon a1, blocked"},
		{"nor on request", func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped },
			View{Host: "b", Unfit: "x", Disk: Disk{State: "outdated", Term: 1}, Processes: cold(b1, true), StartRequest: &StartRequest{Loss: "all", Operator: "op"}}, "abandon b1, blocked"},
		{"nor a replica", solo, View{Host: "b", Unfit: "x"}, "blocked"},
		{"nor is one that has begun kept", solo, View{Host: "b", Unfit: "x", Processes: proc(b1)}, "abandon b1, blocked"},
		{"a replica that is entitled stays", protected, View{Host: "b", Unfit: "x", Processes: proc(b1)}, "replica b1"},
		{"a primary that runs goes on", solo, View{Host: "a", Unfit: "x", Processes: proc(a1)}, "primary a1"},

		{"protected, the primary's host", protected, View{Host: "a", Processes: proc(a1)}, "primary a1"},
		{"protected, the replica's host", protected, View{Host: "b", Processes: proc(b1), Chosen: true}, "replica b1"},
		{"the replica has ended", protected, View{Host: "b", Chosen: true}, "propose disclaim b1"},
		{"its successor is started", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{b1} }, View{Host: "b", Chosen: true}, "spawn"},
		{"and waits for the primary to go solo", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{b1} }, View{Host: "b", Chosen: true, Processes: proc(b2)}, "replica b2"},
		{"nothing succeeds it where no replica is wanted", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{b1} }, View{Host: "b"}, ""},
		{"the primary has ended: no restart", protected, View{Host: "a"}, "propose disclaim a1"},
		{"the primary is gone, the replica takes over", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{a1} }, View{Host: "a", Disk: Disk{State: "current", Term: 3}}, ""},
		{"both are gone", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{a1, b1} }, View{Host: "a", Disk: Disk{State: "current", Term: 3}}, "spawn cold"},

		{"taken over here, the loser elsewhere ends by itself", func(a *raftstate.Assignment) { solo(a); a.Primary = b1 }, View{Host: "a", Processes: proc(a1), Chosen: true}, "replica a1"},
		{"the later primary ended without a marker", func(a *raftstate.Assignment) {
			solo(a)
			a.Term, a.PrimaryTerm, a.Primary = 5, 5, b1
			a.Unproven = []raftstate.Claim{{ProcessID: b1, Term: 5}}
		}, View{Host: "b", Disk: Disk{State: "", Term: 0}}, "propose disclaim b1 no-marker"},
		{"the later primary ended, and its marker is no longer known", func(a *raftstate.Assignment) {
			solo(a)
			a.Term, a.PrimaryTerm, a.Primary = 5, 5, b1
			a.Unproven, a.Gone = []raftstate.Claim{{ProcessID: b1, Term: 5}}, []raftstate.ProcessID{b1}
		}, View{Host: "b", Disk: Disk{State: "inconsistent", Lost: true}}, "blocked"},
		{"the later primary ended with a marker", func(a *raftstate.Assignment) {
			solo(a)
			a.Term, a.PrimaryTerm, a.Primary = 5, 5, b1
			a.Unproven, a.Gone = []raftstate.Claim{{ProcessID: b1, Term: 5}}, []raftstate.ProcessID{b1}
		}, View{Host: "b", Disk: Disk{State: "current", Term: 5}}, "spawn cold"},
		{"the earlier one waits for its disclaimer", func(a *raftstate.Assignment) {
			solo(a)
			a.Term, a.PrimaryTerm, a.Primary = 5, 5, b1
			a.Unproven, a.Gone = []raftstate.Claim{{ProcessID: b1, Term: 5}}, []raftstate.ProcessID{b1}
		}, View{Host: "a", Disk: Disk{State: "current", Term: 3}}, "blocked"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			v := tc.view
			if tc.guest != nil {
				v.Guest, v.Exists = guest(tc.guest), true
			}
			if got := Decide(v).text(); got != tc.want {
				t.Errorf("%q, want %q", got, tc.want)
			}
		})
	}
}

// Whatever is so, a host never has two processes at its disks, and never starts one beside a living one.
func TestOneProcessAGuest(t *testing.T) {
	modes := []func(*raftstate.Assignment){func(*raftstate.Assignment) {}, solo, protected, func(a *raftstate.Assignment) { solo(a); a.Mode = raftstate.Stopped }}
	for _, m := range modes {
		for _, procs := range [][]Process{{{ProcessID: a1}}, {{ProcessID: a2, Ready: true, Cold: true}}, {{ProcessID: a1}, {ProcessID: a2}}} {
			for _, chosen := range []bool{true, false} {
				v := View{Host: "a", Guest: guest(m), Exists: true, Processes: procs, Chosen: chosen, Disk: Disk{State: "current", Term: 3}}
				if p := Decide(v); p.Spawn {
					t.Errorf("%+v spawns: %s", v, p.text())
				}
			}
		}
	}
}
