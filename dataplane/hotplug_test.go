package dataplane

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
)

// supply does what daemons do for processes that want a disk; r.mu is held.
func (r *raft) supply(a raftstate.Assignment, sent map[string]bool) {
	for processID, m := range r.procs {
		for _, s := range a.Steps() {
			id := fmt.Sprint(processID, s.Place())
			if m.status.Plugging == nil || !slices.Contains(m.status.Plugging.Wants, s.Place().Plug) || sent[id] {
				continue
			}
			f, err := disks.OpenNew(&config.Config{}, m.dir, s.Number, *s.Disk)
			if err != nil {
				r.t.Fatal(err)
			}
			_ = m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandPlug, Plug: s.Place().Plug, Path: f.Name(), Files: 1}, File: f})
			f.Close()
			sent[id] = true
		}
	}
}

// takesPlug counts a command of the kind Plug; r.mu is held.
func (r *raft) takesPlug() bool {
	if r.plugs == nil {
		return true
	}
	*r.plugs--
	r.held = *r.plugs < 0
	return !r.held
}

// A disk comes and goes again and again, and each time a host dies at another step. The change comes about all the same, and both hosts end with
// the same disks.
func TestAHostDiesAtEachStepOfHotPlug(t *testing.T) {
	r, a, b, certs := ledgerPair(t, func(s *raftstate.Spec) {
		// Its guest does not listen for ACPI events. After a failover, a device in one of the slots shows that it has
		// them.
		s.Disks = append(s.Disks, raftstate.DiskSpec{SizeBytes: 1 << 20, Place: raftstate.Place{Slot: 8}})
	})
	members, sent, next := map[string]*member{"a": a, "b": b}, map[string]bool{}, raftstate.Incarnation(0xc0)
	until := func(what string, is func(raftstate.Assignment) bool) raftstate.Assignment {
		t.Helper()
		return r.until(what, func(x raftstate.Assignment) bool { r.supply(x, sent); return is(x) })
	}
	defer func() {
		for host, m := range members {
			if printed, _ := os.ReadFile(m.p.cfg.ConsoleLog); t.Failed() {
				t.Logf("the console on %s:\n%s", host, printed)
			}
		}
	}()
	// stopAt makes the Raft state accept the given number of reports on a step, and no more; -1: all.
	stopAt := func(reports int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.plugs, r.held = &reports, false; reports < 0 {
			r.plugs = nil
		}
	}
	primary := func() *member {
		return members[until("it runs", raftstate.Assignment.Runs).Primary.Host]
	}
	for i, c := range []struct {
		remove  bool
		reports int // that are committed before
		primary bool
	}{
		{false, 0, true}, {true, 0, true}, {false, 1, true}, {true, 1, true}, {false, 2, true}, {true, 2, true}, {false, 1, false}, {true, 1, false},
	} {
		if testing.Short() && (c.reports != 1 || !c.primary) { // under emulation: between the two reports
			continue
		}
		x := until("protected", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Protected })
		h, want, victim := raftstate.Hardware{AddDisks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}, 3, members[x.Replica.Host]
		if c.remove {
			h, want = raftstate.Hardware{RemoveDisks: []int{2}}, 2
		}
		if c.primary {
			victim = members[x.Primary.Host]
		}
		// It ejects nothing, but lets go by a reset.
		letGo := func(x raftstate.Assignment) {
			if m := r.procs[x.Primary]; m != nil && m.status.Plugging != nil && len(m.status.Plugging.Held) > 0 && !sent[fmt.Sprint(i, x.Primary)] {
				sent[fmt.Sprint(i, x.Primary)] = true
				_ = m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandReset}})
			}
		}
		stopAt(c.reports)
		if v := r.propose(raftstate.Command{Kind: raftstate.SetHardware, Guest: "g", Term: x.Term, Hardware: h}); !v.Applied {
			t.Fatal(v.Reason)
		}
		until(fmt.Sprintf("%+v: the step is reached", c), func(x raftstate.Assignment) bool {
			if reported := r.procs[x.Primary].status.Plugging; c.remove && c.reports == 0 {
				return reported != nil && len(reported.Held) > 0
			}
			letGo(x)
			return len(x.Spec.Disks) == want || r.held
		})
		r.ask(members[x.Primary.Host]) // it has booted: during boot it calibrates its clocks, which a failover would spoil
		r.kill(victim)
		until("the other one runs it alone", func(x raftstate.Assignment) bool {
			return x.Mode == raftstate.Solo && x.Primary != victim.p.cfg.ProcessID
		})
		stopAt(-1)
		x = until(fmt.Sprintf("%+v: the change is done", c), func(x raftstate.Assignment) bool {
			letGo(x)
			m := r.procs[x.Primary]
			return x.Waiting.IsZero() && m.status.Plugging == nil && len(m.p.hotplug.devices().Disks) == want && m.p.machine.Running()
		})
		survivor, host := primary(), victim.p.cfg.ProcessID.Host
		if len(x.Spec.Disks) != want || len(survivor.p.store.Sizes()) != want || r.ask(survivor) != survivor {
			t.Fatalf("%+v: %+v, and the process has %v", c, x.Spec.Disks, survivor.p.store.Sizes())
		}
		word := fmt.Append(nil, "alone in round ", i)
		if !c.remove {
			until("the guest sees it", func(raftstate.Assignment) bool {
				return survivor.p.machine.SetDesired(x.Spec.Disks[2].Slot, vmm.Plugged)
			})
			if _, err := survivor.p.store.Disks()[2].WriteAt(word, 0); err != nil {
				t.Fatal(err)
			}
		}
		next++
		members[host] = r.launch(raftstate.ProcessID{Host: host, Incarnation: next}, victim.dir, certs[host])
		until("protected again", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Protected })
		if !c.remove {
			if got, err := members[host].p.store.ReadCommitted(2, 0, len(word))(); err != nil || string(got) != string(word) {
				t.Fatalf("%+v: the new replica's disk holds %q, %v", c, got, err)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(primary().dir, "disk2.raw")); err != nil {
		t.Errorf("the file of the removed disk: %v", err)
	}
}

// Everything written to a disk since it was plugged in is on the replica, without an initial sync of that disk.
func TestAPluggedDiskIsMirrored(t *testing.T) {
	r, a, b, _ := ledgerPair(t)
	was, sent := r.until("protected", protectedBy(processA)), map[string]bool{}
	r.propose(raftstate.Command{Kind: raftstate.SetHardware, Guest: "g", Term: was.Term, Hardware: raftstate.Hardware{AddDisks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}})
	r.until("the guest has the disk", func(x raftstate.Assignment) bool {
		r.supply(x, sent)
		return len(x.Spec.Disks) == 2
	})
	for b.p.hotplug.visible.Load() == 0 {
		r.ask(a, b) // a guest that sleeps has no epochs
	}
	if _, err := a.p.store.Disks()[1].WriteAt([]byte("mirrored"), 512); err != nil {
		t.Fatal(err)
	}
	a.p.machine.CopyDisk(1, 0, 4096) // which reports it as a write of the guest is
	now := r.until("the replica has it", func(raftstate.Assignment) bool {
		got, _ := b.p.store.ReadCommitted(1, 512, 8)()
		return string(got) == "mirrored"
	})
	if now.Term != was.Term {
		t.Errorf("protection was lost: %+v", now)
	}

	// A replica that lacks a device of the guest's must not pass for one.
	b.p.hotplug.slots.Store(0)
	r.ask(a)
	r.until("the primary goes on alone", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Solo && x.Primary == processA })
}
