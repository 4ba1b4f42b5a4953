package raftstate

import "testing"

var newA, newB = ProcessID{"a", 2}, ProcessID{"b", 2}

func TestCopyOfAStoppedGuest(t *testing.T) {
	r := newStopRig(t)
	begin := Command{Kind: BeginCopy, Other: ProcessID{Host: "b"}}
	if r.try(begin).Applied {
		t.Error("a running guest is copied")
	}
	stopped := r.must(Command{Kind: Stop, By: stopA, Halt: HaltPoweroff})
	a := r.must(begin, begin)
	if !a.HasOneCopy() || !a.AwaitsCopy("b") || a.Halted == "" || !a.InTerm(stopped.Term) || a.InTerm(stopped.Term-1) {
		t.Errorf("%+v", a)
	}
	synced := Command{Kind: DiskSynced, By: begin.Other, MarkerTerm: a.Term - 1}
	if r.try(synced).Applied {
		t.Error("the marker of an earlier attempt counts")
	}
	synced.MarkerTerm = a.Term
	if a = r.must(synced); a.HasOneCopy() || r.try(begin).Applied {
		t.Errorf("a current copy may be overwritten: %+v", a)
	}
	if r.try(Command{Kind: Start, By: newA, MarkerTerm: a.Term - 1}).Applied {
		t.Error("a disk from before the copy starts")
	}
	// A restore that began before the copy completes, and a process of that term does not start.
	if r.s.Apply(Command{Kind: Start, Guest: "g", Term: stopped.Term, By: newA, MarkerTerm: a.Term}, r.s.Index()+1).Applied {
		t.Error("a start of an earlier term is applied")
	}
	v := r.s.Apply(Command{Kind: RestoreDisks, Guest: "g", ID: "r", Term: stopped.Term, Restoration: &Restoration{Host: "a", DiskBytes: []uint64{1 << 20}, Created: 1}}, r.s.Index()+1)
	if !v.Applied || !v.Assignment.HasOneCopy() || v.Assignment.InTerm(a.Term) {
		t.Errorf("%+v", v)
	}
}

func TestStartWithAMirror(t *testing.T) {
	clean, synced := Command{Kind: Stop, By: stopA, FinalEpoch: 9}, Command{Kind: DiskSynced, By: stopB, MarkerTerm: 3}
	start := Command{Kind: Start, By: newA, MarkerTerm: 3, Mirror: newB}
	suspended := []Command{{Kind: Stop, By: stopA, Suspend: true, SuspendEpoch: 9}, {Kind: Saved, By: stopA}, synced, {Kind: Resume}}
	for name, c := range map[string]struct {
		before  []Command
		start   Command
		applied bool
	}{
		"after a clean stop":      {[]Command{clean, synced}, start, true},
		"on the second host":      {[]Command{clean, synced}, Command{Kind: Start, By: newB, MarkerTerm: 3, Mirror: newA}, true},
		"resumed":                 {suspended, Command{Kind: Start, By: newA, Resume: true, Mirror: newB}, true},
		"before the flush":        {[]Command{clean}, start, false},
		"after a forced stop":     {[]Command{{Kind: Stop, By: stopA}}, start, false},
		"after a modification":    {[]Command{clean, synced, {Kind: DiskChanged, By: stopA}}, start, false},
		"with the old replica":    {[]Command{clean, synced}, Command{Kind: Start, By: newA, MarkerTerm: 3, Mirror: stopB}, false},
		"on the primary's host":   {[]Command{clean, synced}, Command{Kind: Start, By: newA, MarkerTerm: 3, Mirror: ProcessID{"a", 3}}, false},
		"from an old first disk":  {[]Command{clean, synced}, Command{Kind: Start, By: newA, Mirror: newB, AcceptLoss: "all", Operator: "o"}, false},
		"suspended by older code": {[]Command{{Kind: Stop, By: stopA, Suspend: true, FinalEpoch: 9}, {Kind: Saved, By: stopA}, {Kind: Resume}}, Command{Kind: Start, By: newA, Resume: true, Mirror: newB}, false},
	} {
		r := newStopRig(t)
		r.must(c.before...)
		v := r.try(c.start)
		if a := v.Assignment; v.Applied != c.applied || v.Applied && (!a.StartsMirrored() || a.Replica != c.start.Mirror || a.Boots() == c.start.Resume) {
			t.Errorf("%s: %+v", name, v)
		}
		if !v.Applied {
			continue
		}
		if a := r.must(Command{Kind: Promote, By: c.start.Mirror, Epoch: v.Assignment.Base}); !a.Restarts() || a.StartsMirrored() {
			t.Errorf("%s: a failover before the first epoch: %+v", name, a)
		}
	}
}
