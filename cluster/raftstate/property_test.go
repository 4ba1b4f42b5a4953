package raftstate

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestProperties draws commands, sensible and wild, and compares every step with the rules. It knows
// nothing of how Apply works. Beside the state it keeps what is so in the world: which disk bears
// which marker, and whose disk was the last to bear one.
func TestProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := NewState()
		processIDs := []ProcessID{{"a", 1}, {"b", 1}, {"a", 2}, {"b", 2}, {"a", 3}, {"b", 3}, {}}
		primaries := map[Term]ProcessID{} // who was let run in a term
		marker := map[string]Term{}       // durable markers by host
		newest := ""                      // the host that wrote the last one: its disk reflects all released output
		var sent []Command
		var highest Term
		images := map[string]Term{} // by host: the suspension of which it has reported a complete image
		if v := s.Apply(Command{Kind: Create, Guest: "g", ID: "c", Spec: spec()}, 1); !v.Applied {
			rt.Fatal(v.Reason)
		}
		for i := range rapid.IntRange(1, 60).Draw(rt, "steps") {
			before, _ := s.Guest("g")
			if rapid.IntRange(0, 5).Draw(rt, "world") == 0 && before.Runs() && !before.IsGone(before.Primary) {
				marker[before.Primary.Host], newest = before.Term, before.Primary.Host
				continue
			}
			cmd := Command{
				Kind: rapid.SampledFrom([]Kind{
					Start, Stop, Protect, Promote, GoSolo, Surrender, Switchover, Cancel, Mark, Disclaim, Confirm, NoOp, SetDesired, SetCPU, SetSlow, SetMode, SetPanic, SetStop, SetAfter, SetHosts, SetSwitch, SetClock, SetCDROM, SetHardware, Start, Protect, "fly",
					Suspend, Saved, ImageLost, Resume, Discard, RestoreDisks,
				}).Draw(rt, "kind"),
				Guest: "g", ID: fmt.Sprint(i),
				Term:    before.Term,
				By:      before.Primary,
				Other:   rapid.SampledFrom(processIDs).Draw(rt, "other"),
				Epoch:   Epoch(rapid.IntRange(0, 9).Draw(rt, "epoch")),
				Desired: rapid.SampledFrom([]Desired{DesiredRunning, DesiredStopped, ""}).Draw(rt, "desired"),
				CPU:     &CPUSpec{Policy: "pair", Model: fmt.Sprint("of step ", i)}, DropReplicaMS: uint32(500 * i), Mode: []OutputMode{Lockstep, Checkpoints, "colo"}[i%3],
				Hosts:    rapid.SampledFrom([][]string{{"a", "b"}, {"b", "c", "a"}, {"a"}, {"b", "c"}, {"a", "a"}}).Draw(rt, "hosts"),
				Hardware: Hardware{MemoryBytes: uint64(1+i) << 20, DiskBytes: []uint64{uint64(i%7) << 20}},
			}
			if s := before.Suspended; s.Active() && rapid.Bool().Draw(rt, "on its way") { // chance alone seldom comes to a resume
				cmd.Kind = rapid.SampledFrom([]Kind{Saved, Resume, Start}).Draw(rt, "next")
				if cmd.Other = (ProcessID{}); cmd.Kind == Saved && len(s.Writing) > 0 {
					cmd.By = rapid.SampledFrom(s.Writing).Draw(rt, "writer")
				}
			}
			cmd.Suspend = cmd.Kind == Stop && rapid.Bool().Draw(rt, "suspend")
			cmd.Resume = cmd.Kind == Start && before.Suspended.Active() != (rapid.IntRange(0, 5).Draw(rt, "wrong start") == 5)
			if rapid.IntRange(0, 9).Draw(rt, "wild term") == 0 {
				cmd.Term = Term(rapid.IntRange(0, 12).Draw(rt, "term"))
			}
			if rapid.IntRange(0, 2).Draw(rt, "who") == 0 {
				cmd.By = rapid.SampledFrom(processIDs).Draw(rt, "by")
			} else if cmd.Kind == Promote {
				cmd.By = before.Replica
			}
			switch cmd.Kind { // hosts speak the truth about their disks, and mark only what is marked
			case Start:
				cmd.MarkerTerm = marker[cmd.By.Host]
				if cmd.By == before.Primary {
					cmd.By = rapid.SampledFrom(processIDs).Draw(rt, "starter")
					cmd.MarkerTerm = marker[cmd.By.Host]
				}
				if rapid.IntRange(0, 3).Draw(rt, "order") == 0 {
					cmd.AcceptLoss, cmd.Operator = "whatever it is", "op"
				}
			case RestoreDisks:
				cmd.Restoration = &Restoration{Host: cmd.Other.Host, DiskBytes: before.Spec.DiskBytes(), Created: before.Created}
			case Mark:
				if marker[cmd.By.Host] < before.PrimaryTerm {
					continue
				}
			case Disclaim:
				cmd.NoMarker = true
				for _, c := range before.Unproven {
					if c.ProcessID == cmd.By && marker[cmd.By.Host] >= c.Term {
						cmd.NoMarker = false
					}
				}
			}
			dup := len(sent) > 0 && rapid.IntRange(0, 6).Draw(rt, "duplicate") == 0
			if dup {
				cmd = rapid.SampledFrom(sent).Draw(rt, "which")
				if cmd.Kind == Mark || cmd.Kind == Disclaim {
					continue // reported again, it would have to be true again
				}
			}
			sent = append(sent, cmd)
			v := s.Apply(cmd, uint64(i+2))
			after, _ := s.Guest("g")
			if err := after.Check(); err != nil {
				rt.Fatalf("%+v: %v", cmd, err)
			}
			if cmd.Kind != NoOp && cmd.Kind != "fly" && fmt.Sprint(v.Assignment) != fmt.Sprint(after) {
				rt.Fatalf("the verdict's assignment is not the state's")
			}
			if (!v.Applied || dup) && fmt.Sprint(before) != fmt.Sprint(after) {
				rt.Fatalf("%+v (applied %v, duplicate %v) changed the assignment from %+v to %+v", cmd, v.Applied, dup, before, after)
			}
			if after.Term < highest {
				rt.Fatalf("the term fell from %d to %d", highest, after.Term)
			}
			roles := before.Mode != after.Mode || before.Primary != after.Primary || before.Replica != after.Replica
			if roles && after.Term != before.Term+1 {
				rt.Fatalf("%+v changed roles from term %d to %d", cmd, before.Term, after.Term)
			}
			highest = after.Term
			if after.Runs() {
				if p, ok := primaries[after.Term]; ok && p != after.Primary {
					rt.Fatalf("term %d has the primaries %v and %v", after.Term, p, after.Primary)
				}
				primaries[after.Term] = after.Primary
			}
			if v.Applied && !dup {
				checkTransition(rt, cmd, before, after, newest)
				checkSuspensionTransition(rt, cmd, before, after, images)
				if cmd.Kind == RestoreDisks {
					marker[cmd.Restoration.Host], newest = after.Term, cmd.Restoration.Host
				}
			}
			if rapid.IntRange(0, 9).Draw(rt, "snapshot") == 0 {
				s = roundTrip(rt, s)
			}
		}
	})
}

// checkTransition checks one applied command against the design's rules.
func checkTransition(t *rapid.T, cmd Command, before, after Assignment, newest string) {
	switch cmd.Kind {
	case Promote:
		if before.Mode != Protected || cmd.By != before.Replica || cmd.Term != before.Term || cmd.Epoch < before.Base || before.IsGone(cmd.By) {
			t.Fatalf("promoted: %+v from %+v", cmd, before)
		}
	case GoSolo, Surrender, Switchover, Cancel, Protect, Mark, Confirm:
		if cmd.By != before.Primary || cmd.Term != before.Term || before.IsGone(cmd.By) || !before.Runs() {
			t.Fatalf("not the living primary's: %+v at %+v", cmd, before)
		}
	case RestoreDisks:
		if before.Runs() && (!before.IsGone(before.Primary) || before.Mode == Protected && !before.IsGone(before.Replica)) || after.Suspended.Active() {
			t.Fatalf("other disks under a memory: %+v, then %+v", before, after)
		}
	case Start:
		if before.Runs() && (!before.IsGone(before.Primary) || before.Mode == Protected && !before.IsGone(before.Replica)) {
			t.Fatalf("a cold start while %+v", before)
		}
		// No stale disk ever starts without an operator's request: the last marker is on the disk that is started from.
		// A disk started on request is the newest only once it has written a marker of its own.
		if newest != "" && cmd.By.Host != newest && !cmd.Resume && after.Rewound != after.Term {
			t.Fatalf("started on %s, the newest disk is on %s: %+v", cmd.By.Host, newest, before)
		}
		if after.Rewound == after.Term && cmd.AcceptLoss == "" {
			t.Fatalf("started from an old disk without a request: %+v at %+v", cmd, before)
		}
	}
	if before.Runs() && after.Runs() && before.Spec.MemoryBytes != after.Spec.MemoryBytes {
		t.Fatalf("%+v has changed the memory of a guest that runs", cmd)
	}
	if cmd.Kind == SetHosts && newest != "" && !slices.Contains(after.Spec.Hosts, newest) {
		t.Fatalf("the newest disk is on %s, which is none of the guest's hosts any more: %+v", newest, after)
	}
	if after.Mode == Protected && before.Mode == Solo && after.CurrentDisk.Host != after.Primary.Host {
		t.Fatalf("protected with the current disk on %s: %+v", after.CurrentDisk.Host, after)
	}
}

// checkSuspensionTransition checks that a saved memory runs only where it was saved, with its machine, and before anything else has run.
func checkSuspensionTransition(t *rapid.T, cmd Command, before, after Assignment, images map[string]Term) {
	switch cmd.Kind {
	case Stop:
		for _, p := range after.Suspended.Writing {
			if !cmd.Suspend || !slices.Contains(before.ProcessIDs(), p) {
				t.Fatalf("%v is to save a guest that it could not have run: %+v at %+v", p, cmd, before)
			}
		}
	case Saved:
		images[cmd.By.Host] = before.Term
	case ImageLost:
		delete(images, cmd.By.Host)
	case Discard:
		clear(images)
	case Start:
		if cmd.Resume != before.Suspended.Active() || cmd.Resume && images[cmd.By.Host] != before.Term {
			t.Fatalf("%+v at %+v, with the images %v", cmd, before, images)
		}
	}
	if before.Suspended.Active() && (after.Suspended.Active() || cmd.Resume) && fmt.Sprint(before.Spec.MemoryBytes, before.Spec.Disks, before.Spec.CPU) != fmt.Sprint(after.Spec.MemoryBytes, after.Spec.Disks, after.Spec.CPU) {
		t.Fatalf("%+v has changed the machine of a suspended guest", cmd)
	}
}

// roundTrip puts a state through a snapshot.
func roundTrip(t *rapid.T, s *State) *State {
	b, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	r, err := Restore(b)
	if err != nil {
		t.Fatal(err)
	}
	again, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(b, again) {
		t.Fatalf("snapshot of a restored state differs:\n%s\n%s", b, again)
	}
	return r
}
