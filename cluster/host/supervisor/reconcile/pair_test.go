package reconcile

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestPair(t *testing.T) {
	onA, onB := raftstate.ProcessID{Host: "a", Incarnation: 7}, raftstate.ProcessID{Host: "b", Incarnation: 7}
	oneCopy := func(v *View) { v.Guest.CleanStop = raftstate.CleanStop{} }
	begun := func(v *View) {
		v.Guest.CleanStop = raftstate.CleanStop{Term: 5, Replica: raftstate.ProcessID{Host: "b"}}
	}
	alone := func(v *View) { v.Pair.Remote, v.Pair.RemoteUnchangedSince = ipc.Peer{}, 0 }
	stays := func(v *View) { v.Guest.Desired, v.CopyTurn = raftstate.DesiredStopped, true }
	none := func(v *View) { v.Processes = nil }
	target := func(v *View) { v.Host, v.Processes, v.Pair.Remote.ProcessID = "b", nil, onA }
	type changes = []func(*View)
	for name, c := range map[string]struct {
		changes changes
		want    string
	}{
		"equal disks":                {nil, "mirrored"},
		"the other host is down":     {changes{alone, func(v *View) { v.Pair.Target = "" }}, "solo"},
		"its process is starting":    {changes{alone, func(v *View) { v.Processes[0].Waited = CopyWait }}, ""},
		"it never does":              {changes{alone, func(v *View) { v.Processes[0].Waited = MirrorWait }}, "solo"},
		"a disk here may differ":     {changes{func(v *View) { v.Processes[0].UnchangedSince = 0 }}, "solo"},
		"a disk there may differ":    {changes{func(v *View) { v.Pair.RemoteUnchangedSince = 0 }}, "solo"},
		"it lost power at the stop":  {changes{func(v *View) { v.Pair.RemoteUnchangedSince = 4 }}, "solo"},
		"the copy's last step":       {changes{func(v *View) { v.Processes[0].Copy = Sending }}, ""},
		"a loss is accepted":         {changes{func(v *View) { v.StartRequest = &StartRequest{Loss: "all"} }}, "solo"},
		"one copy":                   {changes{oneCopy}, "begin-copy"},
		"the copy has begun":         {changes{begun}, "copy"},
		"it takes too long":          {changes{begun, func(v *View) { v.Processes[0].Waited = CopyWait }}, "solo"},
		"in the background":          {changes{oneCopy, stays, none}, "spawn"},
		"another guest's turn":       {changes{oneCopy, stays, none, func(v *View) { v.CopyTurn = false }}, ""},
		"a restore needs the disks":  {changes{begun, stays, func(v *View) { v.Held = true }}, "abandon"},
		"the source is outdated":     {changes{oneCopy, stays, none, func(v *View) { v.Disk.State = "outdated" }}, ""},
		"copied":                     {changes{stays, func(v *View) { v.Pair.Target = "" }}, "abandon"},
		"the target follows":         {changes{target}, "spawn"},
		"but does not lead":          {changes{target, alone}, ""},
		"its storage is not mounted": {changes{target, oneCopy, func(v *View) { v.Disk.Missing = "no mount" }}, ""},
	} {
		a := raftstatetest.Guest(raftstatetest.Solo)
		a.Mode, a.Term, a.CleanStop = raftstate.Stopped, 5, raftstate.CleanStop{Term: 5, Replica: raftstatetest.B1, Epoch: 9, Synced: true}
		v := View{
			Host: "a", Guest: a, Exists: true, Disk: Disk{State: "current", Term: 5}, Booter: "a",
			Pair:      Pair{Source: "a", Target: "b", Remote: ipc.Peer{ProcessID: onB}, RemoteUnchangedSince: 5},
			Processes: []Process{{ProcessID: onA, Ready: true, Cold: true, Pairs: true, UnchangedSince: 5}},
		}
		for _, change := range c.changes {
			change(&v)
		}
		p, got := Decide(v), ""
		for what, is := range map[string]bool{
			"mirrored": p.Start != nil && p.Start.Mirror == onB, "solo": p.Start != nil && p.Start.Mirror.IsZero(),
			"copy": p.Copy == onA, "spawn": p.Spawn && !p.Boots(), "boot": p.Boots(), "abandon": len(p.Abandon) > 0,
		} {
			if is {
				got += what
			}
		}
		for _, q := range p.Propose {
			got += string(q.Kind)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
