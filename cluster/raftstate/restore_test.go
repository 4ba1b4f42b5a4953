package raftstate

import (
	"strings"
	"testing"
)

// Restored disks are the current ones from one entry on, and no older copy starts without a request that accepts a
// loss.
func TestRestoreDisks(t *testing.T) {
	w := newWorld(t)
	s := spec()
	s.Nets = []NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}}
	a := w.must(Command{Kind: Create, Spec: s}, Command{Kind: Start, By: a1}, Command{Kind: Mark, By: a1})
	restore := func(change func(*Restoration)) Command {
		r := Restoration{Host: "b", DiskBytes: s.DiskBytes(), Created: a.Created}
		change(&r)
		return Command{Kind: RestoreDisks, Restoration: &r}
	}
	same := func(*Restoration) {}
	refused := func(c Command, want string) {
		t.Helper()
		if why := w.refused(c); !strings.Contains(why, want) {
			t.Errorf("%q has no %q", why, want)
		}
	}
	refused(restore(same), "solo; stop it first")
	w.must(Command{Kind: Stop, By: a1, Desired: DesiredRunning})
	refused(restore(same), "meant to run")
	before := w.must(Command{Kind: SetDesired, Desired: DesiredStopped})
	refused(Command{Kind: RestoreDisks}, "no disks")
	refused(restore(func(r *Restoration) { r.Host = "x" }), "not among")
	refused(restore(func(r *Restoration) { r.Created++ }), "earlier guest")
	refused(restore(func(r *Restoration) { r.DiskBytes[0]++ }), "changed meanwhile")

	once := restore(func(r *Restoration) { r.Isolated = true })
	once.ID, once.Term = "once", before.Term
	a = w.must(once, once)
	if a.Term != before.Term+1 || a.CurrentDisk != (DiskCopy{"b", a.Term}) || a.Rewound != a.Term || a.Restored != (Restored{"once", a.Term}) || !a.Spec.Nets[0].Pulled {
		t.Errorf("%+v", a)
	}
	refused(Command{Kind: Start, By: ProcessID{"a", 9}, MarkerTerm: before.CurrentDisk.Term}, "the current disk is on b")
	refused(Command{Kind: Start, By: b1, MarkerTerm: before.Term}, "bears a marker")
	w.must(Command{Kind: Start, By: b1, MarkerTerm: a.Term})

	// A guest whose processes are all gone does not have to be stopped first.
	a = w.must(Command{Kind: Disclaim, By: b1}, restore(func(r *Restoration) { r.Host = "a" }))
	if a.Mode != Stopped || a.CurrentDisk != (DiskCopy{"a", a.Term}) {
		t.Errorf("%+v", a)
	}

	// A new guest has its disks from its first entry on, and a term above all that its name has had.
	last := a.Term
	w.must(Command{Kind: Delete})
	a = w.must(Command{Kind: Create, Spec: s, Desired: DesiredRunning, Restoration: &Restoration{Host: "b", DiskBytes: s.DiskBytes()}})
	if a.Term <= last || a.CurrentDisk != (DiskCopy{"b", a.Term}) || a.Desired != DesiredRunning || a.Check() != nil {
		t.Errorf("%+v, %v", a, a.Check())
	}
	refused(Command{Kind: Start, By: ProcessID{"b", 9}}, "bears a marker")
}

// With the memory of a snapshot the guest is suspended on the restored disks, by the same entry.
func TestRestoreWithMemory(t *testing.T) {
	w := newWorld(t)
	s := spec()
	a := w.must(Command{Kind: Create, Spec: s}, Command{Kind: Start, By: a1}, Command{Kind: Stop, By: a1, Suspend: true}, Command{Kind: Saved, By: a1})
	other := s.Clone()
	other.CPUs++
	r := Restoration{Host: "b", DiskBytes: s.DiskBytes(), Created: a.Created, MemoryOf: &other}
	if why := w.refused(Command{Kind: RestoreDisks, Restoration: &r}); !strings.Contains(why, "hardware was changed") {
		t.Error(why)
	}
	r.MemoryOf = s
	a = w.must(Command{Kind: RestoreDisks, Restoration: &r, Desired: DesiredRunning})
	if a.Suspended.Term != a.Term || !a.Suspended.Has("b") || a.Suspended.Has("a") || a.Check() != nil {
		t.Errorf("%+v, %v", a, a.Check())
	}
	w.refused(Command{Kind: Start, By: b1, MarkerTerm: a.Term})
	w.refused(Command{Kind: Start, By: ProcessID{"a", 9}, Resume: true})
	if a = w.must(Command{Kind: Start, By: b1, Resume: true}); a.BaseTerm != a.Rewound {
		t.Errorf("the process can't detect that the guest was rolled back: %+v", a)
	}
}

func TestUnlike(t *testing.T) {
	s := spec()
	s.Nets = []NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}}
	for want, change := range map[string]func(*Spec){
		"": func(s *Spec) {
			s.Hosts, s.StopMS, s.CPU.Policy, s.ClockOffset, s.Nets[0].Bridge, s.Nets[0].Pulled = nil, 5, "host", 7, "dmz", true
		},
		"size of memory, CPU model": func(s *Spec) { s.MemoryBytes, s.CPU.Model = 2*s.MemoryBytes, "another" },
		"disks":                     func(s *Spec) { s.Disks[0].SizeBytes *= 2 },
		"NICs":                      func(s *Spec) { s.Nets = nil },
		"hardware":                  func(s *Spec) { s.CDROM.Drive = true },
	} {
		now := s.Clone()
		change(&now)
		if got := strings.Join(now.HardwareDifferences(*s), ", "); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
