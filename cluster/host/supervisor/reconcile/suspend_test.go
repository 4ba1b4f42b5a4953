package reconcile

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDecideOfASuspendedGuest(t *testing.T) {
	writing := raftstate.Suspension{Term: 5, Writing: []raftstate.ProcessID{a1, b1}}
	saved := raftstate.Suspension{Term: 5, Hosts: []string{"a", "b"}}
	whole, outdated := Image{Complete: true}, Disk{State: "outdated"}
	reads := func(term raftstate.Term, loaded bool) []Process {
		return []Process{{ProcessID: b2, Ready: true, Resumes: term, Loaded: loaded}}
	}
	for _, c := range []struct {
		name   string
		s      raftstate.Suspension
		wanted bool
		view   View
		want   string
	}{
		{"its process writes", writing, true, View{Processes: []Process{{ProcessID: b1}}, Resumes: true}, ""},
		{"the image is whole, and its process still has the disks", writing, false, View{Processes: []Process{{ProcessID: b1}}, Image: whole}, ""},
		{"its process has ended", writing, false, View{Image: whole}, "propose saved b1"},
		{"its process has died", writing, false, View{}, "propose image-lost b0"},
		{"the image can't be checked", writing, false, View{Image: Image{Unknown: true}}, ""},
		{"a replica that was syncing", raftstate.Suspension{Term: 5, Writing: []raftstate.ProcessID{a1}}, false, View{Processes: []Process{{ProcessID: b1}}}, "abandon b1"},
		{"at rest", saved, false, View{Image: whole, Resumes: true}, ""},
		{"the file is gone", saved, false, View{}, "propose image-lost b0"},
		{"a disk is gone", saved, false, View{Image: whole, Disk: Disk{State: "inconsistent", Lost: true}}, "propose image-lost b0"},
		{"the other host resumes it", saved, true, View{Image: whole}, ""},
		{"the other host is back, and the start may be on its way", saved, true, View{Image: whole, Processes: reads(5, true)}, "start b2 marker 0"},
		{"the host shuts down while it reads", saved, true, View{Image: whole, Resumes: true, ShuttingDown: true, Processes: reads(5, false)}, "abandon b2, blocked"},
		{"the request is withdrawn", saved, false, View{Image: whole, Resumes: true, Processes: reads(5, true)}, "abandon b2"},
		{"a boot request does nothing", saved, true, View{Image: whole, StartRequest: &StartRequest{Loss: "all"}}, ""},
		{"to be resumed here", saved, true, View{Image: whole, Resumes: true, Disk: outdated}, "spawn"},
		{"being read", saved, true, View{Image: whole, Resumes: true, Processes: reads(5, false)}, ""},
		{"read", saved, true, View{Image: whole, Resumes: true, Disk: outdated, Processes: reads(5, true)}, "start b2 marker 0"},
		{"an earlier image was read", saved, true, View{Image: whole, Resumes: true, Processes: reads(3, true)}, "abandon b2"},
		{"damaged", saved, true, View{Image: Image{Complete: true, Unusable: "why"}, Resumes: true}, "propose image-lost b0"},
		{"the host shuts down", saved, true, View{Image: whole, Resumes: true, ShuttingDown: true}, "blocked"},
		{"it waits for another guest", saved, true, View{Image: whole, Resumes: true, WaitReason: "db"}, "blocked"},
		{"a device is missing", saved, true, View{Image: whole, Resumes: true, Disk: Disk{ReadError: "why"}}, "blocked"},
	} {
		v := c.view
		v.Host, v.Exists = "b", true
		v.Guest = raftstate.Assignment{Guest: "g", Term: 5, Mode: raftstate.Stopped, Primary: a1, Suspended: c.s, Desired: raftstate.DesiredStopped, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
		if c.wanted {
			v.Guest.Desired = raftstate.DesiredRunning
		}
		p := Decide(v)
		if got := p.text(); got != c.want || p.Spawn && p.Resumes != 5 || p.Start != nil && !p.Start.Resume {
			t.Errorf("%s: %q, want %q: %+v", c.name, got, c.want, p)
		}
	}
}
